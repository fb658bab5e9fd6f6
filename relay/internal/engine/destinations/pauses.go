package destinations

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// Pauses owns the topics and destinations that are paused in the table, as of the last fetch.
//
// Operators write most pauses. A relay writes one for a destination that wants no more events
// until a person has looked at it, such as a webhook that answers 410 Gone. A pause in memory
// would end with the process, and other relays would not know of it. The pause names the broker
// too, because several webhooks may have destinations of the same name. Until the pause has
// committed, and if the store cannot write it, the circuit stays open for the longest Retry-After.
type Pauses struct {
	*env.Env
	store storeapi.Pauser // nil in a dry run

	active    PauseSet
	version   int
	requested []requestedPause
	// probeRequests are those in the table, which were obeyed already (internal/operate/wait.go).
	probeRequests []storeapi.Control
}

// requestedPause is one that is to be written. shown is its name for the log.
type requestedPause struct {
	storeapi.Control
	shown string
}

// NewPauses returns an empty list. store may be nil.
func NewPauses(e *env.Env, store storeapi.Pauser) *Pauses { return &Pauses{Env: e, store: store} }

// Active returns the pauses.
func (p *Pauses) Active() PauseSet { return p.active }

// Version rises when they change.
func (p *Pauses) Version() int { return p.version }

// Requested reports whether some pauses wait for TakeRequested.
func (p *Pauses) Requested() bool { return len(p.requested) > 0 }

// Topic reports whether a topic is paused.
func (p *Pauses) Topic(t *Topic) bool { return p.active.Topic(t.Topic) }

// Destination reports whether a destination is paused.
func (p *Pauses) Destination(d *Destination) bool { return p.active.Destination(d.names) }

// Reset forgets the pauses.
func (p *Pauses) Reset() { p.active, p.requested, p.version = nil, nil, p.version+1 }

// Replace takes the pauses from a fetch, and reports whether they have changed.
func (p *Pauses) Replace(controls []storeapi.Control) bool {
	if len(p.active) == 0 && !slices.ContainsFunc(controls, isPause) {
		return false
	}
	before := p.active
	p.active = PauseSet{}
	for _, c := range controls {
		if isPause(c) {
			p.active[Pause{c.Kind, c.Name}] = c.Since.UnixMicro()
		}
	}
	if maps.Equal(before, p.active) {
		return false
	}
	p.version++
	return true
}

func isPause(c storeapi.Control) bool { return c.Kind != selfreport.ProbeRequest && !c.IsRecord() }

// NewProbeRequests takes the pauses from a fetch, and returns the names in the probe requests that
// the fetch before did not have.
func (p *Pauses) NewProbeRequests(controls []storeapi.Control) (names []string) {
	known := p.probeRequests
	p.probeRequests = nil
	for _, c := range controls {
		if c.Kind != selfreport.ProbeRequest {
			continue
		}
		p.probeRequests = append(p.probeRequests, c)
		if !slices.ContainsFunc(known, func(k storeapi.Control) bool { return k.Name == c.Name && k.Since.Equal(c.Since) }) {
			names = append(names, c.Name)
		}
	}
	return names
}

// Blocks reports whether nothing may be sent to d now.
func (p *Pauses) Blocks(d *Destination) bool { return d.IsOpen() || p.Destination(d) }

// pausedDeferral is how long an event is held for a pause that an operator may end at any
// time. It is short enough for the operator, and long enough for competing claims to pass
// over a backlog before its first event is due again.
const pausedDeferral = backoff.LongestRetry / 2

// handoffDeferral is below the 5 s for which a healthy event may wait, as it does after a handoff.
const handoffDeferral = 3 * time.Second

// Deferral is how long to hold an event of a blocked destination that a fetch cannot exclude. handoff is how
// long after the start of an outage another relay may take the event's lane.
func (p *Pauses) Deferral(d *Destination, handoff time.Duration, now time.Time) time.Duration {
	if errclass.WantsPause(d.Judge.Cause()) || p.Destination(d) {
		return pausedDeferral
	}
	if d.CustomerFails() {
		return d.customerDeferral(now)
	}
	lasted := now.Sub(d.Judge.Since())
	wait := max(d.Judge.Until().Sub(now), min(routing.RetryDelay(d.Judge.Pauses()+1), max(lasted, backoff.FirstRetry)))
	if lasted < handoff && !d.Judge.Asked() {
		return min(wait, handoffDeferral)
	}
	return wait
}

// request queues a pause of d, if err asks for one.
func (p *Pauses) request(d *Destination, safeName string, err error) {
	if errclass.WantsPause(err) && d.Name != "" {
		c := storeapi.Control{Kind: "destination", Name: fullName(d.BrokerName, d.Name), By: "relay", Reason: errclass.SafeError(err)}
		p.requested = append(p.requested, requestedPause{c, fullName(d.BrokerName, safeName)})
	}
}

// TakeRequested empties the queue. It returns the function that writes those pauses, which
// may run outside the loop.
func (p *Pauses) TakeRequested() (write func(context.Context) error) {
	requested := p.requested
	p.requested = nil
	return func(ctx context.Context) error {
		if p.store == nil {
			return nil
		}
		for _, c := range requested {
			if err := p.store.SetPaused(ctx, c.Control); errors.Is(err, errors.ErrUnsupported) {
				return nil
			} else if err != nil {
				return err
			}
			p.Log.Warn("destination paused until somebody resumes it", "destination", c.shown, "reason", c.Reason,
				"hint", `once it takes events again: "postrider resume --destination NAME"`)
		}
		return nil
	}
}
