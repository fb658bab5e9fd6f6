package relay

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
)

// claim publishes the rows of one competing claim, and owns their outcomes.
//
// A claim takes the oldest rows, so rows that cannot be sent stand before all others each time.
// Two rules get past them, and neither counts an attempt:
//
//   - An event that always times out looks like an outage until another key passes (breaker.go).
//     From a destination's second failure on, an event of another key is therefore tried first.
//     If a full claim has no key left to try, its rows are deferred until after the next probe,
//     which then claims the rows behind them.
//   - A claim cannot exclude a paused destination that shares its topic with others. Its rows are
//     deferred claim after claim, without a wait. The longer that has taken, the longer they are
//     deferred, or the first would be due again before the last was passed.
type claim struct {
	c *competitor
	outcomes
	excluded int // the number of topics that it left out
	claimed  int
	bytes    int64 // of the claimed payloads
	full     bool  // the limit on rows or on bytes was reached
	refused  int   // rows that were rejected, for now or for good
	deferred bool  // rows of a paused destination were deferred without a try
	timedOut bool
}

// Rows are deferred for deferFactor times as long as passing over them has taken.
const deferFactor = 4

// run claims, publishes and settles.
func (cl *claim) run(ctx context.Context) (err error) {
	c, excluded := cl.c, cl.c.router.excluded()
	began := time.Now()
	var locked, published time.Time
	cl.excluded = len(excluded)
	// Config.validate has checked that the store is a Claimer.
	cl.claimed, err = c.db.Store.(Claimer).Compete(WithClaimBytes(ctx, c.budget), c.rows, excluded, func(ctx context.Context, rows []Row) Settlement {
		locked = time.Now()
		cl.publish(ctx, rows)
		published = time.Now()
		return cl.settlement(Fence{})
	})
	c.metrics.fetched(cmp.Or(locked, time.Now()).Sub(began))
	if cl.len() > 0 {
		c.metrics.settled(&cl.outcomes, Settled{}, err, time.Since(published))
	}
	return err
}

// uncovered reports whether the next claim may reach rows that stood behind those of this one.
func (cl *claim) uncovered() bool {
	return cl.claimed > 0 && (cl.full && cl.deferred || len(cl.c.router.excluded()) > cl.excluded)
}

func (cl *claim) publish(ctx context.Context, rows []Row) {
	c := cl.c
	// The end of Run must not cut a claim in two: what is claimed is sent.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.cfg.PublishTimeout)
	defer cancel()
	var items []*item
	for i := range rows {
		cl.bytes += int64(len(rows[i].Payload))
		if t := c.router.route(&rows[i]); t != nil { // other rows stay as they are
			d := c.router.destination(t, &rows[i])
			items = append(items, &item{row: rows[i], dest: d, queue: &queue{key: rows[i].Key, topic: t, dest: d}})
		}
	}
	cl.full = len(rows) == c.rows || cl.bytes >= c.budget
	probesFirst(items)
	batches := cl.divide(items)
	c.publisher.prepare(batches...)
	for _, b := range batches {
		if !cl.send(ctx, b) && c.db.OnError == OnErrorStop {
			break
		}
	}
	for _, b := range batches {
		if b.resolution != nil {
			c.connection.adopt(b.resolution.server) // no fetch tells of a failover here
		}
	}
	untried := func(it *item) bool { return !it.dest.failedAgain() || it.lastFailure() == 0 }
	if cl.timedOut && cl.full && cl.len() == 0 && !slices.ContainsFunc(heads(items), untried) {
		for _, it := range items {
			cl.add(verdict{mark: deferred(it, max(time.Until(it.dest.until), 0)+firstRetry, it.dest.cause)})
		}
	}
}

// divide makes one batch for each outlet, or for each event if a failure ends the claim. The
// events of a key stay in order, also if they go to several outlets.
func (cl *claim) divide(items []*item) []*batch {
	var done, batches []*batch
	queues := map[Key]*queue{}
	flush := func() {
		// Probes go last, because they may use up all the time.
		slices.SortStableFunc(batches, func(a, b *batch) int { return cmp.Compare(a.items[0].dest.state, b.items[0].dest.state) })
		done, batches = append(done, batches...), nil
		clear(queues)
	}
	for _, it := range items {
		key, o := it.row.Key, it.dest.outlet
		if q := queues[key]; cl.c.db.OnError == OnErrorStop || q != nil && q.dest.outlet != o {
			flush()
		}
		if q := queues[key]; q != nil {
			it.queue = q
		} else if key.Key != "" {
			queues[key] = it.queue
		}
		at := slices.IndexFunc(batches, func(b *batch) bool { return b.outlet == o })
		if at < 0 {
			at, batches = len(batches), append(batches, &batch{outlet: o})
		}
		batches[at].items = append(batches[at].items, it)
	}
	flush()
	return done
}

// send publishes a batch and records its outcomes. It reports false if an event failed.
func (cl *claim) send(ctx context.Context, b *batch) bool {
	c := cl.c
	b.items = slices.DeleteFunc(b.items, func(it *item) bool {
		blocked := c.pauses.blocks(it.dest) // by an earlier batch, or by an operator
		if blocked {
			cl.deferred = cl.deferRow(it) || cl.deferred
		}
		return blocked
	})
	if len(b.items) == 0 {
		return true // the later events may be for another destination
	}
	if ctx.Err() != nil { // the earlier batches used up the time
		return false
	}
	began := time.Now()
	b.failSeq = c.breaker.failSeq
	c.throttle.book(len(b.items), began)
	errs := c.publisher.publish(ctx, b)
	accepted := c.judge.accept(b, errs, time.Since(began), cl.deliver)
	for i, err := range errs {
		it := b.items[i]
		switch {
		case err == nil, errors.Is(err, ErrHeld), errors.Is(err, errNoRoom): // claimed again, in order
			continue
		case refused(err):
			cl.refused++
		case errors.Is(err, errLeftOut) && c.db.OnError == OnErrorStop:
			c.breaker.blame(it.dest, it.suspectRow()) // it is the oldest, so it would end every claim
			fallthrough
		default:
			cl.timedOut = cl.timedOut || ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded)
		}
		if v, atFault := c.judge.fail(b, it, err); atFault {
			cl.add(v)
		} else {
			cl.deferRow(it)
		}
	}
	return accepted == len(b.items)
}

// deferRow defers a row for the pause of its destination, unless claims can exclude its topic.
func (cl *claim) deferRow(it *item) bool {
	if it.dest.dynamic {
		wait := max(cl.c.pauses.deferral(it.dest, time.Now()), min(deferFactor*cl.c.passing, longestRetryAfter))
		cl.add(verdict{mark: deferred(it, wait, it.dest.cause)})
	}
	return it.dest.dynamic
}

// failedAgain reports whether a destination has also failed when it was probed.
func (c *circuit) failedAgain() bool { return c.failures > 1 }

// heads returns the first event of each key. Only those may be tried before all others.
func heads(items []*item) (out []*item) {
	seen := map[suspectKey]bool{}
	for _, it := range items {
		if k := it.suspectKey(); !seen[k] {
			out, seen[k] = append(out, it), true
		}
	}
	return out
}

// lastFailure orders events by when they failed. It is 0 for those that have not.
func (it *item) lastFailure() uint64 {
	if s := it.dest.suspects[it.suspectRow()]; s != nil {
		return s.seq
	}
	return 0
}

// probesFirst moves one head to the front of each destination that has failed again: the head
// that failed longest ago, or never. The order within each key stays.
func probesFirst(items []*item) {
	probes := map[*destination]*item{}
	for _, it := range heads(items) {
		if best := probes[it.dest]; it.dest.failedAgain() && (best == nil || it.lastFailure() < best.lastFailure()) {
			probes[it.dest] = it
		}
	}
	for d, probe := range probes {
		first, at := slices.IndexFunc(items, func(it *item) bool { return it.dest == d }), slices.Index(items, probe)
		copy(items[first+1:], items[first:at])
		items[first] = probe
	}
}
