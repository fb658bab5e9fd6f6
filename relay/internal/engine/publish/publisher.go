package publish

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/callctx"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/spec"
)

// Publisher turns the rows of a batch into events and hands them to the broker, for both
// claim modes. It has no state, so publish may run outside the loop.
type Publisher struct {
	*env.Env
	Connection *env.Connection
	Resenders  *Resenders          // nil if nothing is published
	Splitting  *branches.Splitting // likewise
}

// Prepare gives a resolution to the batches that resolve their payloads. Batches with the
// same query share one.
func (p *Publisher) Prepare(batches ...*state.Batch) {
	for i, b := range batches {
		if b.Outlet.Query == "" {
			continue
		}
		if same := slices.IndexFunc(batches[:i], func(o *state.Batch) bool { return o.Outlet.Query == b.Outlet.Query }); same >= 0 {
			b.Resolution = batches[same].Resolution
		} else {
			prober, _ := p.DB.Store.(driver.Prober)
			if p.DB.Claim == spec.ClaimCompeting { // the claim keeps its rows in place
				prober = nil
			}
			b.Resolution = &state.Resolution{
				Store:  p.DB.Store.(driver.Resolver), // checked by Config.validate
				Prober: prober, Done: make(chan struct{}),
				Route: b.Items[0].Queue.Topic.Route, Server: p.Connection.Server.Identity, Room: p.Share.ResolveRoom,
			}
		}
		b.Resolution.Include(b.Items)
	}
}

// PublishWithin is publish under the publish timeout. A [Queuer] may let requests wait for
// queueing on top of it. cut says that the time ran out.
func (p *Publisher) PublishWithin(ctx context.Context, b *state.Batch, queueing time.Duration) (errs []error, cut bool) {
	if b.Probe {
		ctx = callctx.WithProbe(ctx)
	}
	timeout := p.Cfg.PublishTimeout
	if b.Outlet.PerEvent() {
		ctx, timeout = callctx.WithRequestTimeout(ctx, timeout), timeout+max(queueing, 0)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	errs = p.publish(ctx, b)
	return errs, ctx.Err() != nil
}

// publish returns one result for each item of the batch.
//
// An event that cannot be made fails for good: its template asks for a missing header, say,
// or its format cannot carry its encoding. The later events of its key in the batch are held
// back. They are also held back behind an event whose payload was not resolved.
func (p *Publisher) publish(ctx context.Context, b *state.Batch) []error {
	switch b.Sink() {
	case routing.Splits:
		return p.Splitting.Publish(ctx, b)
	case routing.Drops:
		return make([]error, len(b.Items))
	}
	errs := make([]error, len(b.Items))
	rows := make([]*driver.Row, len(b.Items)) // as they are sent
	if b.Resolution != nil {
		b.Resolution.Ask(ctx)
	}
	events := make([]driver.Event, 0, len(b.Items))
	sent := make([]int, 0, len(b.Items))
	var broken map[*state.Queue]error // what the later ones report
	for i, it := range b.Items {
		if errs[i] = broken[it.Queue]; errs[i] != nil {
			continue
		}
		e, err := p.SerializedEvent(ctx, b, it, &rows[i])
		if err != nil {
			errs[i] = err
			if broken == nil {
				broken = map[*state.Queue]error{}
			}
			broken[it.Queue] = errclass.ErrHeld
			if errors.Is(err, errclass.ErrNoRoom) {
				broken[it.Queue] = errclass.ErrNoRoom
			}
			continue
		}
		events = append(events, e)
		sent = append(sent, i)
	}
	if len(events) == 0 {
		return errs
	}
	began := time.Now()
	results := p.Resenders.publish(ctx, b, sent, events)
	if trace := p.Cfg.Trace; trace != nil {
		trace(events, results, began)
	}
	for j, i := range sent {
		if errs[i] = results[j]; errs[i] != nil && !errors.Is(errs[i], errclass.ErrHeld) && !errclass.Postponed(errs[i]) {
			errs[i] = p.Withhold(errs[i], b.Items[i].Queue.Topic.Route, rows[i])
		}
	}
	return errs
}

// makeEvent makes what the broker is given of an item, and says of which row.
func (p *Publisher) makeEvent(b *state.Batch, it *state.Item, row **driver.Row) (driver.Event, error) {
	rt := it.Queue.Topic.Route
	*row = &it.Row
	if b.Resolution != nil {
		resolved, err := b.Resolution.Row(it)
		if err != nil {
			return driver.Event{}, p.Withhold(err, rt, &it.Row)
		}
		*row = resolved
	}
	e, err := state.EventOf(rt, p.DB.Name, it.Queue.Topic, *row)
	if err != nil {
		return driver.Event{}, p.Withhold(errclass.Permanent(err), rt, *row)
	}
	return e, nil
}

// safePublish calls the broker. A panic is the failure of the event if it was
// alone, and of unknown cause for each of several: each is then retried
// alone. What the panic says is kept only then, because it
// may quote any event of its batch.
func safePublish(ctx context.Context, b driver.Broker, events []driver.Event) (errs []error) {
	defer func() {
		v := recover()
		if v == nil {
			return
		}
		err := fmt.Errorf("%w: %T", errclass.ErrPanic, v)
		if len(events) == 1 {
			err = errclass.Permanent(fmt.Errorf("%w: %v", errclass.ErrPanic, v))
		}
		errs = errclass.SameResult(err, len(events))
	}()
	errs = b.Publish(ctx, events)
	if len(errs) != len(events) {
		return errclass.SameResult(fmt.Errorf("broker answered %d events with %d results", len(events), len(errs)), len(events))
	}
	return errs
}

// SerializedEvent is makeEvent followed by the route's serializer.
func (p *Publisher) SerializedEvent(ctx context.Context, b *state.Batch, it *state.Item, row **driver.Row) (driver.Event, error) {
	e, err := p.makeEvent(b, it, row)
	rt := it.Queue.Topic.Route
	if err != nil || rt.Serializer == nil {
		return e, err
	}
	if e, err = rt.Serializer.Serialize(ctx, e); err != nil {
		return driver.Event{}, p.Withhold(err, rt, &driver.Row{Key: it.Row.Key, Headers: it.Row.Headers})
	}
	return e, nil
}
