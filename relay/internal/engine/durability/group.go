package durability

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/resend"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// Group runs a protocol for each [driver.Locator], [brokerapi.Auditable] and [brokerapi.DropCounter]
// that a database's routes use. It is safe for concurrent use.
type Group struct {
	*env.Env
	cfg       Settings
	archiver  storeapi.Archiver
	plans     *routing.Plans
	balancer  *membership.Balancer
	events    Events
	admission *resend.Admission
	database  atomic.Pointer[string] // the identity of its server

	mu      sync.Mutex
	ctx     context.Context //nolint:containedctx // the parent of what a reload adds
	all     map[brokerKind]*guard
	running sync.WaitGroup
}

// guard stands before one broker.
type guard struct {
	protocol
	gate *gate
}

// brokerKind names a guard. A reload can give a name to another kind of broker.
type brokerKind struct {
	name             string
	audited, counted bool
}

// Settings are those of the relay, and the outbox whose history is read.
type Settings struct {
	Lease, PublishTimeout, DrainTimeout time.Duration
	Outbox                              routing.Outbox
}

// Events are called in the loop, unless they say otherwise.
type Events interface {
	// Flush reports whether a broker's batches from before a time have returned. It then arranges
	// for done to be called when their outcomes have committed.
	Flush(broker string, before time.Time, done func()) bool
	// HasSetAside reports whether deliveries to a broker wait for a locked row. Flush does not wait
	// for those, and SendAgain forgets them.
	HasSetAside(broker string) bool
	SendAgain(broker string)
	// OpenClaim returns a channel that is closed when the deliveries of the present competing claim
	// are recorded or forgotten, or nil. Any goroutine may call it.
	OpenClaim() <-chan struct{}
	// StoreOwesDeliveries is [storeapi.MultiSchema.OwesDeliveries]. Any goroutine may call it.
	StoreOwesDeliveries() bool
	// Resending is called during a repetition of a Drain, which must not give up on the events that wait for it.
	Resending()
}

// New returns a group that has not started.
func New(cfg Settings, archiver storeapi.Archiver, plans *routing.Plans, balancer *membership.Balancer, admission *resend.Admission, events Events) *Group {
	return &Group{Env: balancer.Env, cfg: cfg, archiver: archiver, plans: plans, balancer: balancer, admission: admission, events: events}
}

// SetDatabase is told which server the store has reached, before Start and after each fetch.
func (g *Group) SetDatabase(identity string) {
	if known := g.database.Load(); known == nil || *known != identity {
		g.database.Store(new(identity))
	}
}

// Start keeps the rounds running until stop is called, because batches need them while the
// relay drains. stop makes their last rounds, and returns the errors that fail a Drain.
func (g *Group) Start(ctx context.Context) (stop func() error) {
	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	g.ctx, g.all = background, map[brokerKind]*guard{}
	g.Metrics.InboxGaps.Store(0)
	g.Gain(false)
	return func() error {
		g.mu.Lock()
		cancel()
		all := slices.Collect(maps.Values(g.all))
		g.mu.Unlock()
		g.running.Wait()
		if g.Loop.IsDrain() {
			return lastRounds(ctx, all)
		}
		last, cancel := g.afterStop(ctx)
		defer cancel()
		_ = lastRounds(last, all) // they have logged their errors
		return nil
	}
}

// afterStop returns the context for the last round of a run that was told to stop.
func (g *Group) afterStop(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), min(g.cfg.PublishTimeout, g.cfg.DrainTimeout))
}

func lastRounds(ctx context.Context, all []*guard) error {
	errs := make([]error, len(all))
	var rounds sync.WaitGroup
	for i, r := range all {
		rounds.Go(func() { errs[i] = r.last(ctx) })
	}
	rounds.Wait()
	return errors.Join(errs...)
}

// of returns the guard of a route's broker, or nil if it needs none.
func (g *Group) of(rt *routing.Route) *guard {
	_, audited := rt.Adapter.(brokerapi.Auditable)
	_, counted := rt.Adapter.(brokerapi.DropCounter)
	if l, ok := rt.Adapter.(driver.Locator); !audited && !counted && (!ok || !l.Moves()) {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	name, kind := rt.Broker, brokerKind{rt.Broker, audited, counted}
	if r := g.all[kind]; r != nil {
		return r
	}
	k := &keeper{Group: g, name: name, logger: g.Log.With("broker", name), archive: g.archiver.Archive(), gate: newGate(), optional: audited || counted, unkept: g.Metrics.HistoryLost()}
	r := &guard{protocol: &switchover{keeper: k}, gate: k.gate}
	if audited {
		r.protocol = newAuditor(k)
	} else if counted {
		r.protocol = newOverflowWatch(k)
	}
	g.all[kind] = r
	if g.ctx.Err() == nil {
		g.running.Go(func() { k.run(g.ctx, r.protocol) })
	}
	return r
}

// Gain is told that the relay has taken over from another, whose last events may be on another server.
func (g *Group) Gain(afterCrash bool) {
	for _, rt := range g.plans.Latest().Routes {
		if r := g.of(rt); r != nil {
			r.gate.gain(afterCrash)
		}
	}
}

// Publish hands events to the broker of their route. rows are those from which they were made.
func (g *Group) Publish(ctx context.Context, rt *routing.Route, b driver.Broker, rows []*storeapi.Row, events []driver.Event) []error {
	r := g.of(rt)
	if r == nil {
		return adapter.Publish(ctx, b, events)
	}
	return r.publish(ctx, rt, b, rows, events)
}

// settled waits until the history has each event that a broker has got so far, or the event will be sent again.
func (g *Group) settled(ctx context.Context, broker string) error {
	ctx, cancel := context.WithTimeout(ctx, eventloop.SettleTimeout)
	defer cancel()
	err := g.afterOutcomes(ctx, broker, func() { g.events.SendAgain(broker) })
	if err == nil && g.events.StoreOwesDeliveries() {
		return errOwed
	}
	return err
}

var errOwed = errclass.Unavailable(errclass.Hint(
	errors.New("earlier events must be sent again, and a schema in trouble has not recorded some of them"), "repair that schema, or restart the relay"))

// isSettled reports whether the history has each event that a broker has got so far. It waits only briefly.
func (g *Group) isSettled(ctx context.Context, broker string) bool {
	ctx, cancel := context.WithTimeout(ctx, waitStep)
	defer cancel()
	var setAside atomic.Bool
	err := g.afterOutcomes(ctx, broker, func() { setAside.Store(g.events.HasSetAside(broker)) })
	return err == nil && !setAside.Load() && !g.events.StoreOwesDeliveries()
}

// afterOutcomes waits until the outcomes of a broker's batches so far have committed. The loop, if
// there is one, calls onCommit at that moment, even if the wait has ended before.
func (g *Group) afterOutcomes(ctx context.Context, broker string, onCommit func()) error {
	if ended := g.events.OpenClaim(); ended != nil {
		select {
		case <-ended:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	before, done := time.Now(), make(chan struct{})
	committed := func() {
		onCommit()
		close(done)
	}
	for asked := false; g.Loop.Serving(); {
		if !asked {
			g.Loop.Call(ctx, func() { asked = g.events.Flush(broker, before, committed) })
		}
		select {
		case <-done:
			return nil
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
