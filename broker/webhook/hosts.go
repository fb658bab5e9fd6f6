package webhook

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/relay"
)

// hosts makes requests wait for their turn at their host, over all calls: for a slot
// (slots.go), and for the host's rate.
type hosts struct {
	concurrency, rate int

	mu      sync.Mutex
	byName  map[string]*host
	pruneAt int // twice the hosts that the last pruning left, so that a burst does not scan them for each new one
	visits  int // counts the requests that have probably needed a new connection
}

type host struct {
	*slots
	users    int       // calls of enter that have not left
	next     time.Time // when the next request may be sent
	answered time.Time // when its last answer came
	timesOut bool      // its last long request got no answer
	visited  int       // hosts.visits at its last request
}

// turn is a request that may be sent.
type turn struct {
	hosts *hosts
	host  *host
	slot  *slot
	// rare says that the pool would probably drop the connection before the host's next request.
	rare bool
}

// A burst to thousands of hosts would fill the pool, and much of the memory, with connections that are
// never used again. A smaller pool would cost steady traffic its connections. So beyond fewHosts, a
// connection is kept only for a host that has come back within recentVisits.
const (
	idleConnections = 1000
	fewHosts        = 256
	recentVisits    = 2 * idleConnections
)

func (hs *hosts) isRecent(h *host) bool { return h != nil && hs.visits-h.visited < recentVisits }

// manyHosts is the number at which those without a recent request are forgotten.
const manyHosts = 1000

var errRate = errors.New("not sent: the host's rate leaves no time for it in this call")

// enter waits until a request may be sent to a URL of a host. If startBy is not zero and
// passes first, or the relay begins to stop, the error is [relay.ErrNotSent].
func (hs *hosts) enter(ctx context.Context, name, url string, startBy time.Time) (*turn, error) {
	if ctx.Err() != nil {
		return nil, notSent(ctx)
	}
	late := !startBy.IsZero() && !time.Now().Before(startBy)
	if late || brokerapi.CallOf(ctx).Stopping() {
		return nil, relay.ErrNotSent
	}
	t := hs.ask(name, url)
	if hs.rate == 0 && t.slot.isGranted() { // as for most requests, which then need no timer
		return t, nil
	}
	ctx, release := untilStart(ctx, startBy)
	defer release()
	select {
	case <-t.slot.granted:
	case <-ctx.Done():
		t.leave(unsent)
		return nil, notSent(ctx)
	}
	at, inTime := hs.book(ctx, t.host)
	if inTime && waitFor(ctx, at) {
		return t, nil
	}
	if t.leave(unsent); !inTime && startBy.IsZero() {
		return nil, errRate
	}
	<-ctx.Done() // or the relay would offer the event again at once
	return nil, notSent(ctx)
}

// untilStart returns the context of a wait before a request.
func untilStart(ctx context.Context, startBy time.Time) (context.Context, context.CancelFunc) {
	ctx, release := relay.UntilStop(ctx)
	if startBy.IsZero() {
		return ctx, release
	}
	ctx, cancel := context.WithDeadlineCause(ctx, startBy, relay.ErrNotSent)
	return ctx, func() {
		cancel()
		release()
	}
}

func notSent(ctx context.Context) error {
	if cause := context.Cause(ctx); !errors.Is(cause, relay.ErrNotSent) {
		return fmt.Errorf("not sent: %w", cause)
	}
	return relay.ErrNotSent
}

// pause records that the URL has asked for a pause. The relay weighs it, but cannot call back
// the requests that already wait for their turn.
func (t *turn) pause(err error) {
	t.hosts.mu.Lock()
	defer t.hosts.mu.Unlock()
	t.slot.receiver.pause, t.slot.receiver.pausedAt = err, time.Now()
}

// pausedSince returns the answer by which the URL has asked for a pause since a time, or nil.
func (t *turn) pausedSince(since time.Time) error {
	t.hosts.mu.Lock()
	defer t.hosts.mu.Unlock()
	if r := t.slot.receiver; !r.pausedAt.Before(since) {
		return r.pause
	}
	return nil
}

// connected reports whether the request will probably find an open connection.
func (t *turn) connected() bool {
	t.hosts.mu.Lock()
	defer t.hosts.mu.Unlock()
	return time.Since(t.host.answered) < connectedFor
}

// leave ends a turn.
func (t *turn) leave(how ending) {
	t.hosts.mu.Lock()
	defer t.hosts.mu.Unlock()
	t.host.users--
	if how == answered {
		t.host.answered = time.Now()
	}
	t.host.release(t.slot, how, time.Now())
}

func (hs *hosts) ask(name, url string) *turn {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h := hs.byName[name]
	rare := len(hs.byName) >= fewHosts && !hs.isRecent(h)
	if h == nil {
		if len(hs.byName) >= max(hs.pruneAt, manyHosts) {
			for other, idle := range hs.byName {
				if idle.users == 0 && idle.next.Before(time.Now()) && !hs.isRecent(idle) {
					delete(hs.byName, other)
				}
			}
			hs.pruneAt = 2 * len(hs.byName)
		}
		h = &host{slots: newSlots(hs.concurrency)}
		hs.byName[name] = h
	}
	if time.Since(h.answered) >= connectedFor {
		hs.visits++
	}
	h.users++
	h.visited = hs.visits
	return &turn{hs, h, h.request(url, time.Now()), rare}
}

// book gives each request its time, one after the other. What has no time left in
// its call takes none from the next.
func (hs *hosts) book(ctx context.Context, h *host) (at time.Time, inTime bool) {
	if hs.rate == 0 {
		return time.Time{}, true
	}
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if at = time.Now(); h.next.After(at) {
		at = h.next
	}
	if end, ok := ctx.Deadline(); ok && !at.Before(end) {
		return at, false
	}
	h.next = at.Add(time.Second / time.Duration(hs.rate))
	return at, true
}

// waitFor blocks until t. It reports false if ctx ended first.
func waitFor(ctx context.Context, t time.Time) bool {
	return !t.After(time.Now()) || xtime.Sleep(ctx, time.Until(t))
}
