package mqtt

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"

	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/relay"
)

// # Events that nobody hears
//
// An event without a subscriber waits. But a subscriber may want only some types, and the others must not
// hold their keys. So once one MQTT topic of a family has been heard, its unheard ones count as delivered. A family
// has the names that differ only in the route's {type}, so a name for each key still waits by itself.
//
// A name that was ever heard is wanted, and always waits. If nobody hears it any more, or the connection
// is new, subscribers may have gone, and the family must be heard anew.
//
// The wanted type may come only behind an unheard one. An unheard event has reached nobody, so
// a probe goes on with the key's next types. The one that is heard is not sent again in its turn.

// errUnheard is the server's answer "no matching subscribers".
var errUnheard = errors.New("no matching subscribers")

// audience remembers what has been heard. It is safe for concurrent use.
type audience struct {
	mu sync.Mutex
	// wanted has the hashes of the names that were ever heard. A collision only makes an event wait.
	wanted map[uint64]struct{}
	seed   maphash.Seed
	// heard has the families that were heard on link.
	heard map[string]bool
	link  *link
	// ahead has the dedup ids of the events that a probe has sent before their turn.
	ahead map[string]bool
}

const (
	// mostRemembered bounds the families and the events ahead. Forgetting costs probes or a duplicate.
	mostRemembered = 10_000
	// mostWanted bounds the names, at about 20 MB. Forgetting them is like a restart.
	mostWanted = 1_000_000
)

func (a *audience) noteHeard(l *link, family, name string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.wanted == nil || len(a.wanted) >= mostWanted {
		a.wanted, a.seed, a.heard = map[uint64]struct{}{}, maphash.MakeSeed(), nil
	}
	if a.heard == nil || a.link != l || len(a.heard) >= mostRemembered {
		a.heard, a.link = map[string]bool{}, l
	}
	a.wanted[maphash.String(a.seed, name)], a.heard[family] = struct{}{}, true
}

func (a *audience) wasHeard(name string) bool {
	if a.wanted == nil {
		return false
	}
	_, found := a.wanted[maphash.String(a.seed, name)]
	return found
}

// A demand is what is known about the subscribers of a name that nobody hears.
type demand int

const (
	unknown demand = iota
	wanted
	unwanted
)

func (a *audience) noteUnheard(l *link, family, name string) demand {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.wasHeard(name):
		delete(a.heard, family)
		return wanted
	case a.link == l && a.heard[family]:
		return unwanted
	}
	return unknown
}

func (a *audience) noteAhead(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ahead == nil || len(a.ahead) >= mostRemembered {
		a.ahead = map[string]bool{}
	}
	a.ahead[id] = true
}

// takeAhead reports, once, that a probe has sent an event.
func (a *audience) takeAhead(id string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	sent := a.ahead[id]
	delete(a.ahead, id)
	return sent
}

// deliver sends an event, and decides what it means if nobody hears it.
func (b *Broker) deliver(ctx context.Context, l *link, e *relay.Event) error {
	if b.audience.takeAhead(e.DedupID) {
		return nil
	}
	err := b.send(ctx, l, e)
	unheard := errors.Is(err, errUnheard)
	if err != nil && !unheard || !b.cfg.needsSubscriber() {
		return err
	}
	call := brokerapi.CallOf(ctx)
	family := call.PatternOf(e.Identity, e.Destination, brokerapi.TypeParts)
	switch alone := family == e.Destination || b.cfg.RequireSubscriber; {
	case alone && unheard:
		return noSubscriber(call, e, startHint)
	case alone:
		return nil
	case !unheard:
		b.audience.noteHeard(l, family, e.Destination)
		return nil
	}
	switch b.audience.noteUnheard(l, family, e.Destination) {
	case unwanted:
		return nil
	case wanted:
		return noSubscriber(call, e, restartHint)
	default:
		return b.tryNextTypes(ctx, l, e, family)
	}
}

// tryNextTypes returns the result of an unheard event whose family has not been heard.
func (b *Broker) tryNextTypes(ctx context.Context, l *link, e *relay.Event, family string) error {
	call := brokerapi.CallOf(ctx)
	if call.NextTypes == nil {
		unheard := unheardError(call, e, startHint)
		unheard.Incomplete = true
		return topicError(e, unheard)
	}
	for _, next := range call.NextTypes() {
		err := b.send(ctx, l, &next)
		if errors.Is(err, errUnheard) && b.audience.noteUnheard(l, family, next.Destination) != wanted {
			continue
		} else if err != nil {
			break
		}
		b.audience.noteHeard(l, family, next.Destination)
		// The subscriber may have come just now, and want the earlier types too. It then gets next again, behind them.
		if err := b.send(ctx, l, e); !errors.Is(err, errUnheard) {
			return err
		}
		b.audience.noteAhead(next.DedupID)
		return nil
	}
	return noSubscriber(call, e, startHint)
}

const (
	startHint   = "start its consumer with a session that outlives the connection"
	restartHint = startHint + "; if its subscriber has left for good, restart the relay, which then passes over the type"
)

func noSubscriber(call brokerapi.Call, e *relay.Event, hint string) error {
	return topicError(e, unheardError(call, e, hint))
}

func unheardError(call brokerapi.Call, e *relay.Event, hint string) *brokerapi.UnheardError {
	problem := "no session is subscribed"
	if call.Pattern != nil { // only a relay knows which parts of the name are private
		problem += fmt.Sprintf(" to %q", call.Pattern(e.Identity, brokerapi.KeyParts))
	}
	return &brokerapi.UnheardError{Err: dropguard.Outage(relay.Finding{Problem: problem, Hint: hint})}
}
