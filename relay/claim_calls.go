package relay

import (
	"context"
	"slices"
	"time"
)

// claimCalls owns the broker calls of one competing claim.
//
// The batches go one after the other, in the claim's order. Once an outlet has taken stuckAfter,
// the other outlets no longer wait for it. Each outlet and each key still keeps its order. With
// on_error: continue, a [Queuer] gets the events of different keys concurrently.
//
// Each call gets the whole publish timeout. Calls therefore begin only in the first part of a
// claim, and the rows that are left go to the next claim.
type claimCalls struct {
	*env
	publisher *publisher
	claim     *claim

	pending   []*batch
	running   map[*batch]struct{}
	stopped   []*batch // with on_error: stop, those that failed while outlets went apart
	heldBack  map[Key]bool
	results   chan callResult
	startBy   time.Time
	outlet    *outlet   // that of the last batch
	since     time.Time // when that batch began, or the first of its concurrent ones
	oneOutlet bool      // all batches have the same
	apart     bool      // outlets do not wait for each other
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
	c.heldBack = map[Key]bool{}
	c.oneOutlet = !slices.ContainsFunc(batches, func(b *batch) bool { return b.outlet != batches[0].outlet })
	// Stores give a claim twice the publish timeout. A query for payloads may take half of one.
	c.startBy = time.Now().Add(c.cfg.PublishTimeout / 4)
	if slices.ContainsFunc(batches, func(b *batch) bool { return b.resolution != nil }) {
		c.startBy = c.startBy.Add(c.cfg.PublishTimeout / 2)
	}
	for c.startAll(ctx); len(c.running) > 0; c.startAll(ctx) {
		var stuck <-chan time.Time
		if !c.apart {
			stuck = time.After(min(stuckAfter, c.cfg.PublishTimeout/8) - time.Since(c.since))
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
	first := r.batch.items[0]
	more := (c.concurrent(r.batch) || first.dest.worthSearching()) && slices.ContainsFunc(c.pending, func(b *batch) bool {
		return b.outlet == r.batch.outlet && (b.items[0].row.Key != first.row.Key || first.row.Key.Key == "")
	})
	// Retries that use no attempt can be many, and would never all get a turn if each ended its claim.
	failedBefore := first.isRetry() && !refused(r.errs[0])
	if c.claim.record(r, more) || len(c.pending) == 0 {
		return false
	}
	if c.db.OnError != OnErrorStop || failedBefore && first.dest.isClosed() {
		for i, it := range r.batch.items {
			if r.errs[i] != nil {
				c.holdBack(it)
			}
		}
		return false
	}
	if c.stopped = append(c.stopped, r.batch); !c.apart {
		c.pending = nil
	}
	return true
}

// holdBack leaves the later events of a key to the next claim, as a broker does within one call.
func (c *claimCalls) holdBack(it *item) {
	c.heldBack[it.row.Key] = it.row.Key.Key != ""
}

// concurrent reports whether a batch may be in flight beside others of its outlet.
func (c *claimCalls) concurrent(b *batch) bool {
	return b.outlet.perEvent() && c.db.OnError != OnErrorStop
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
	now, busy := time.Now(), false
	c.pending = slices.DeleteFunc(c.pending, func(b *batch) bool {
		if busy { // each result of a large claim would otherwise cost a look at all its events
			return false
		}
		if !c.apart && len(c.running) > 0 && (b.outlet != c.outlet || !c.concurrent(b)) {
			if c.db.OnError != OnErrorStop {
				ahead.add(b)
			}
			return false
		}
		c.claim.leave(b, func(it *item) bool { return c.heldBack[it.row.Key] })
		if !c.claim.sift(b) {
			return true
		}
		free := now.Before(c.startBy) && c.hasRoom(b, ahead, now) && !ahead.holdKey(b)
		if free && !c.claim.admit(b) {
			c.holdBack(b.items[0])
			return true
		}
		if ahead.add(b); free {
			c.start(ctx, b)
		}
		busy = c.oneOutlet && len(c.running) >= max(b.outlet.concurrency, 1)
		return free
	})
}

func (c *claimCalls) hasRoom(b *batch, ahead obstacles, now time.Time) bool {
	it := b.items[0]
	if !c.concurrent(b) || it.standing().Suspected { // a test must follow the other results
		return !ahead.outlets[b.outlet]
	}
	at, ok := it.dest.nextRequest(it.dest.isHalfOpen())
	return ok && !now.Before(at)
}

func (c *claimCalls) start(ctx context.Context, b *batch) {
	c.running[b] = struct{}{}
	began := c.claim.begin(b)
	if b.outlet != c.outlet || !c.concurrent(b) {
		c.outlet, c.since = b.outlet, began
	}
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

func (o obstacles) holdKey(b *batch) bool {
	return slices.ContainsFunc(b.items, func(it *item) bool { return o.keys[it.row.Key] })
}

// singles returns a batch for each event.
func (b *batch) singles() (all []*batch) {
	for _, it := range b.items {
		all = append(all, &batch{outlet: b.outlet, items: []*item{it}, resolution: b.resolution})
	}
	return all
}
