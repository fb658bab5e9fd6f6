package relay

import (
	"context"
	"slices"
	"time"
)

// claimCalls owns the broker calls of one competing claim.
//
// The batches go one after the other, in the claim's order. Once a call has taken stuckAfter,
// the other outlets no longer wait for it. Each outlet and each key still keeps its order.
//
// Each call gets the whole publish timeout. Calls therefore begin only in the first part of a
// claim, and the rows that are left go to the next claim.
type claimCalls struct {
	*env
	publisher *publisher
	claim     *claim

	pending []*batch
	running map[*batch]struct{}
	stopped []*batch // with on_error: stop, those that failed while outlets went apart
	results chan callResult
	startBy time.Time
	apart   bool // outlets do not wait for each other
}

type callResult struct {
	batch *batch
	errs  []error
	cut   bool // by the timeout
	took  time.Duration
}

// run sends the batches. It reports whether it left some for lack of time, and whether it left
// some because of a failure.
func (c *claimCalls) run(ctx context.Context, batches []*batch) (late, ended bool) {
	c.pending, c.running, c.results = batches, map[*batch]struct{}{}, make(chan callResult)
	// Stores give a claim twice the publish timeout. A query for payloads may take half of one.
	c.startBy = time.Now().Add(c.cfg.PublishTimeout / 4)
	if slices.ContainsFunc(batches, func(b *batch) bool { return b.resolution != nil }) {
		c.startBy = c.startBy.Add(c.cfg.PublishTimeout / 2)
	}
	for c.startAll(ctx); len(c.running) > 0; c.startAll(ctx) {
		var stuck <-chan time.Time
		if !c.apart {
			stuck = time.After(min(stuckAfter, c.cfg.PublishTimeout/8))
		}
		select {
		case <-stuck:
			c.apart = true
		case r := <-c.results:
			delete(c.running, r.batch)
			ended = c.returned(r) || ended
		}
	}
	return len(c.pending) > 0 && !time.Now().Before(c.startBy), ended
}

// returned reports whether a failure ends the claim, or a part of it.
func (c *claimCalls) returned(r callResult) (ended bool) {
	// After a panic, only a call of its own shows which event is at fault.
	if len(r.batch.items) > 1 && slices.ContainsFunc(r.errs, panicked) && time.Now().Before(c.startBy) {
		c.pending = slices.Concat(r.batch.singles(), c.pending)
		return false
	}
	if c.claim.record(r) || c.db.OnError != OnErrorStop || len(c.pending) == 0 {
		return false
	}
	if c.stopped = append(c.stopped, r.batch); !c.apart {
		c.pending = nil
	}
	return true
}

// startAll starts the pending batches that wait for nothing.
func (c *claimCalls) startAll(ctx context.Context) {
	ahead := obstacles{outlets: map[*outlet]bool{}, keys: map[Key]bool{}}
	for b := range c.running {
		ahead.add(b)
	}
	for _, b := range c.stopped {
		ahead.add(b)
	}
	inTime := time.Now().Before(c.startBy)
	c.pending = slices.DeleteFunc(c.pending, func(b *batch) bool {
		if !c.apart && len(c.running) > 0 {
			return false
		}
		if !c.claim.sift(b) {
			return true
		}
		free := inTime && !ahead.hinder(b)
		if ahead.add(b); free {
			c.start(ctx, b)
		}
		return free
	})
}

func (c *claimCalls) start(ctx context.Context, b *batch) {
	c.running[b] = struct{}{}
	began := c.claim.begin(b)
	go func() {
		errs, cut := c.publisher.publishWithin(ctx, b, c.startBy.Sub(began))
		c.results <- callResult{b, errs, cut, time.Since(began)}
	}()
}

// obstacles are the outlets and keys of the batches that come before another.
type obstacles struct {
	outlets map[*outlet]bool
	keys    map[Key]bool
}

func (o obstacles) add(b *batch) {
	o.outlets[b.outlet] = true
	for _, it := range b.items {
		o.keys[it.row.Key] = it.row.Key.Key != ""
	}
}

func (o obstacles) hinder(b *batch) bool {
	return o.outlets[b.outlet] || slices.ContainsFunc(b.items, func(it *item) bool { return o.keys[it.row.Key] })
}

// singles returns a batch for each event.
func (b *batch) singles() (all []*batch) {
	for _, it := range b.items {
		all = append(all, &batch{outlet: b.outlet, items: []*item{it}, resolution: b.resolution})
	}
	return all
}
