package modeltest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/relay"
)

// slowDestination gets a fleet's import.
const slowDestination = "import"

// limitedKey gets a fleet's Retry-After, and so does each key that begins with it.
var limitedKey = relay.Key{Topic: "orders", Key: "over its quota"}

// shipment is an event of a fleet, and what its destination did with it. Its payload is its index.
type shipment struct {
	index       int
	key         relay.Key
	destination string
	before      *shipment // the previous event of its key
	written     time.Time

	accepted int  // how often
	early    bool // it was accepted before the previous event of its key
}

func (e *shipment) String() string {
	return fmt.Sprintf("event %d (topic %q, key %q, written at %s)", e.index, e.key.Topic, e.key.Key, e.written.UTC().Format("15:04:05.000"))
}

// destinations are the servers behind a fleet. They accept an event only together with its
// acknowledgement, so only a crash excuses a duplicate.
type destinations struct {
	fleet

	mu        sync.Mutex
	shipments []*shipment
	last      map[relay.Key]*shipment
	told      map[*pod][]time.Time // when each relay got a Retry-After
	called    map[*pod]time.Time   // when each relay last began a call to "orders"
}

func (d *destinations) expect(e *shipment) {
	d.mu.Lock()
	defer d.mu.Unlock()
	e.index, e.written, e.before, d.last[e.key] = len(d.shipments), time.Now(), d.last[e.key], e
	d.shipments = append(d.shipments, e)
}

func (d *destinations) has(e *shipment) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return e.accepted > 0
}

// importing reports whether the slow destination still lacks events.
func (d *destinations) importing() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(d.shipments, func(e *shipment) bool { return e.destination == slowDestination && e.accepted == 0 })
}

func (d *destinations) reachedBy(p *pod, destination string) bool {
	return !p.cut.Load() || !d.WholeBroker && destination != "orders"
}

// obeysFirstAnswer reports whether a relay is within its first Retry-After, which it cannot yet
// tell from one that is meant for the whole destination.
func (d *destinations) obeysFirstAnswer(p *pod, destination string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return destination == "orders" && len(d.told[p]) > 0 && time.Since(d.told[p][0]) < d.RetryAfter
}

// staysAway reports whether a relay has also made no call to the destination since that answer.
func (d *destinations) staysAway(p *pod, destination string) bool {
	if !d.obeysFirstAnswer(p, destination) {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return !d.called[p].After(d.told[p][0])
}

// takes is how long a call lasts.
func (d *destinations) takes(events []relay.Event) time.Duration {
	if events[0].Destination != slowDestination {
		return healthyCall
	}
	return d.Import.Takes * time.Duration((len(events)+3)/4)
}

func (d *destinations) accept(p *pod, events []relay.Event) []error {
	d.mu.Lock()
	defer d.mu.Unlock()
	errs, limited := make([]error, len(events)), false
	for i, event := range events {
		index, err := strconv.Atoi(string(event.Payload))
		if err != nil {
			panic(err)
		}
		e := d.shipments[index]
		switch {
		case !strings.HasPrefix(e.key.Key, limitedKey.Key) || d.RetryAfter == 0:
			e.accepted++
			e.early = e.early || e.before != nil && e.before.accepted == 0
		case limited:
			errs[i] = relay.ErrHeld
		default:
			errs[i], limited = relay.RetryAfter(errors.New("too many requests"), d.RetryAfter), true
			d.told[p] = append(d.told[p], time.Now())
		}
	}
	return errs
}

// podClient is one relay's adapter for the destinations.
type podClient struct {
	to      *destinations
	pod     *pod
	process *fault.Injector
}

func (c podClient) Destination(e relay.Event) string { return e.Destination }
func (c podClient) Concurrency() int                 { return c.to.Concurrency }
func (podClient) Close(context.Context) error        { return nil }

func (c podClient) Publish(ctx context.Context, events []relay.Event) []error {
	if timeout := relay.RequestTimeout(ctx); timeout > 0 { // a Queuer's context also has time for a wait, which this one never needs
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	if events[0].Destination == "orders" {
		c.to.mu.Lock()
		c.to.called[c.pod] = time.Now()
		c.to.mu.Unlock()
	}
	if err := c.call(ctx, c.to.reachedBy(c.pod, events[0].Destination), c.to.takes(events)); err != nil {
		return slices.Repeat([]error{err}, len(events))
	}
	return c.to.accept(c.pod, events)
}

// call returns nil when the destination has the request.
func (c podClient) call(ctx context.Context, reached bool, takes time.Duration) error {
	if !reached && !c.to.Silent {
		return relay.Unavailable(errors.New("connection refused"))
	}
	if !reached {
		takes = time.Hour
	}
	select {
	case <-time.After(takes):
	case <-ctx.Done():
		return ctx.Err()
	}
	if c.process.Crashed() {
		return fault.ErrCrashed
	}
	return nil
}

// checkingClient can also ask the broker, which answers even if one of its destinations is out of reach.
type checkingClient struct{ podClient }

func (c checkingClient) Check(ctx context.Context) ([]relay.Finding, error) {
	return nil, c.call(ctx, c.to.reachedBy(c.pod, ""), healthyCall)
}
