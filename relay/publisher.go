package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// publisher turns the rows of a batch into events and hands them to the broker, for both
// claim modes. It has no state, so publish may run outside the loop.
type publisher struct {
	*env
	connection *connection
	resenders  *resenders // nil if nothing is published
	splitting  *splitting // likewise
}

// prepare gives a resolution to the batches that resolve their payloads. Batches with the
// same query share one.
func (p *publisher) prepare(batches ...*batch) {
	for i, b := range batches {
		if b.outlet.query == "" {
			continue
		}
		if same := slices.IndexFunc(batches[:i], func(o *batch) bool { return o.outlet.query == b.outlet.query }); same >= 0 {
			b.resolution = batches[same].resolution
		} else {
			prober, _ := p.db.Store.(Prober)
			if p.db.Claim == ClaimCompeting { // the claim keeps its rows in place
				prober = nil
			}
			b.resolution = &resolution{
				store:  p.db.Store.(Resolver), // checked by Config.validate
				prober: prober, done: make(chan struct{}),
				route: b.items[0].queue.topic.route, server: p.connection.server.Identity, room: p.share.resolveRoom,
			}
		}
		b.resolution.include(b.items)
	}
}

// publishWithin is publish under the publish timeout. A [Queuer] may let requests wait for
// queueing on top of it. cut says that the time ran out.
func (p *publisher) publishWithin(ctx context.Context, b *batch, queueing time.Duration) (errs []error, cut bool) {
	if b.probe {
		ctx = WithProbe(ctx)
	}
	timeout := p.cfg.PublishTimeout
	if b.outlet.perEvent() {
		ctx, timeout = WithRequestTimeout(ctx, timeout), timeout+max(queueing, 0)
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
func (p *publisher) publish(ctx context.Context, b *batch) []error {
	switch b.sink() {
	case splits:
		return p.splitting.publish(ctx, b)
	case drops:
		return make([]error, len(b.items))
	}
	errs := make([]error, len(b.items))
	rows := make([]*Row, len(b.items)) // as they are sent
	if b.resolution != nil {
		b.resolution.ask(ctx)
	}
	events := make([]Event, 0, len(b.items))
	sent := make([]int, 0, len(b.items))
	var broken map[*queue]error // what the later ones report
	for i, it := range b.items {
		if errs[i] = broken[it.queue]; errs[i] != nil {
			continue
		}
		e, err := p.serializedEvent(ctx, b, it, &rows[i])
		if err != nil {
			errs[i] = err
			if broken == nil {
				broken = map[*queue]error{}
			}
			broken[it.queue] = ErrHeld
			if errors.Is(err, errNoRoom) {
				broken[it.queue] = errNoRoom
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
	results := p.resenders.publish(ctx, b, sent, events)
	if trace := p.cfg.Trace; trace != nil {
		trace(events, results, began)
	}
	for j, i := range sent {
		if errs[i] = results[j]; errs[i] != nil && !errors.Is(errs[i], ErrHeld) && !postponed(errs[i]) {
			errs[i] = p.withhold(errs[i], b.items[i].queue.topic.route, rows[i])
		}
	}
	return errs
}

// makeEvent makes what the broker is given of an item, and says of which row.
func (p *publisher) makeEvent(b *batch, it *item, row **Row) (Event, error) {
	rt := it.queue.topic.route
	*row = &it.row
	if b.resolution != nil {
		resolved, err := b.resolution.row(it)
		if err != nil {
			return Event{}, p.withhold(err, rt, &it.row)
		}
		*row = resolved
	}
	e, err := rt.event(p.db.Name, it.queue.topic, *row)
	if err != nil {
		return Event{}, p.withhold(Permanent(err), rt, *row)
	}
	return e, nil
}

// errPanic marks the failure of a batch in which the broker panicked.
var errPanic = errors.New("panic in publish")

func panicked(err error) bool { return errors.Is(err, errPanic) }

// safePublish calls the broker. A panic is the failure of the event if it was
// alone, and of unknown cause for each of several: each is then retried
// alone. What the panic says is kept only then, because it
// may quote any event of its batch.
func safePublish(ctx context.Context, b Broker, events []Event) (errs []error) {
	defer func() {
		v := recover()
		if v == nil {
			return
		}
		err := fmt.Errorf("%w: %T", errPanic, v)
		if len(events) == 1 {
			err = Permanent(fmt.Errorf("%w: %v", errPanic, v))
		}
		errs = sameResult(err, len(events))
	}()
	errs = b.Publish(ctx, events)
	if len(errs) != len(events) {
		return sameResult(fmt.Errorf("broker answered %d events with %d results", len(events), len(errs)), len(events))
	}
	return errs
}

func sameResult(err error, n int) []error { return slices.Repeat([]error{err}, n) }
