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
//   - An event that always times out or fails ambiguously looks like an outage until another key passes.
//     From a destination's second failure on, an event of another key is therefore tried first.
//     If a full claim has no key left to try, its rows are deferred until after the next probe,
//     which then claims the rows behind them.
//   - A claim cannot exclude a paused destination that shares its topic with others. Its rows are
//     deferred claim after claim, without a wait. The longer that has taken, the longer they are
//     deferred, so that fewer of them are due again before the last was passed.
type claim struct {
	c *competitor
	outcomes
	// sparing says that it leaves out retries, slow destinations and those that are to be probed.
	sparing  bool
	excluded int // the number of topics that were excluded before it, sparing apart
	claimed  int
	bytes    int64    // of the claimed payloads
	full     bool     // the limit on rows or on bytes was reached
	decided  int      // rows that were rejected for the first time, or that the screen stopped
	deferred bool     // rows of a paused destination were deferred without a try
	troubled bool     // a retry or a destination failed, a call was slow, or rows were deferred
	late     bool     // rows were left for lack of time
	ended    bool     // rows were left behind a failure
	doubtful bool     // a failure that looks like an outage may be the fault of its event
	notes    int      // the marks that only show a failure
	slow     []string // the topics whose only destination was slow to answer first attempts

	publishing time.Duration // the time that was not spent in the database
}

// Rows are deferred for deferFactor times as long as passing over them has taken.
const deferFactor = 4

// run claims, publishes and settles.
func (cl *claim) run(ctx context.Context) (err error) {
	c, excluded := cl.c, cl.c.router.excluded()
	began := time.Now()
	var locked, published time.Time
	if cl.excluded = len(excluded); cl.sparing {
		ctx, excluded = WithoutRetries(ctx), slices.Concat(excluded, c.router.probing(), c.pace.slow)
	}
	// Config.validate has checked that the store is a Claimer.
	cl.claimed, err = c.db.Store.(Claimer).Compete(WithClaimBytes(ctx, c.share.budget), c.rows, excluded, func(ctx context.Context, rows []Row) Settlement {
		locked = time.Now()
		cl.publish(ctx, rows)
		published = time.Now()
		return cl.settlement(Fence{})
	})
	cl.publishing = published.Sub(locked)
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
	var items []*item
	expired := 0
	for i := range rows {
		cl.bytes += int64(len(rows[i].Payload))
		t := c.router.route(&rows[i])
		if t == nil { // it stays as it is
			continue
		}
		d := c.router.destination(t, &rows[i])
		it := &item{row: rows[i], dest: d, queue: &queue{key: rows[i].Key, topic: t, dest: d}}
		if !c.judge.screen.stops(it) {
			items = append(items, it)
			continue
		}
		if c.judge.screen.expired(it) {
			expired++
		}
		cl.add(c.judge.screen.verdict(it))
		cl.decided++
	}
	c.judge.screen.logExpired(expired)
	cl.full = len(rows) == c.rows || cl.bytes >= c.share.budget
	probesFirst(items)
	batches := cl.divide(items)
	c.publisher.prepare(batches...)
	// The end of Run must not cut a claim in two: what is claimed is sent.
	calls := &claimCalls{env: c.env, publisher: c.publisher, claim: cl}
	late, ended := calls.run(context.WithoutCancel(ctx), slices.Clone(batches))
	cl.late, cl.ended = cl.late || late, ended
	for _, b := range batches {
		if b.resolution != nil {
			c.connection.adopt(b.resolution.server) // no fetch tells of a failover here
		}
	}
	untried := func(it *item) bool { return !it.dest.failedAgain() || it.lastFailure() == 0 }
	if cl.doubtful && cl.full && cl.len() == cl.notes && !slices.ContainsFunc(heads(items), untried) {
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

// sift removes the events of destinations that must not be sent to. It reports whether some are left.
func (cl *claim) sift(b *batch) bool {
	b.items = slices.DeleteFunc(b.items, func(it *item) bool {
		blocked := cl.c.pauses.blocks(it.dest) || cl.sparing && it.dest.isHalfOpen()
		if blocked && cl.deferRow(it) {
			cl.deferred, cl.troubled = true, true
		}
		return blocked
	})
	return len(b.items) > 0
}

// begin is told that a batch is sent now, and returns that time.
func (cl *claim) begin(b *batch) time.Time {
	now := time.Now()
	b.failSeq = cl.c.breaker.failSeq
	cl.c.throttle.book(len(b.items), now)
	return now
}

// record takes the results of a batch. It reports false if an event failed.
func (cl *claim) record(r callResult) bool {
	c, b := cl.c, r.batch
	accepted := c.judge.accept(b, r.errs, r.took, cl.deliver)
	for i, err := range r.errs {
		it := b.items[i]
		if t := it.queue.topic; r.took >= stuckAfter && it.row.Attempts == 0 && t.dest != nil && !slices.Contains(cl.slow, t.name) {
			cl.slow, cl.troubled = append(cl.slow, t.name), true
		}
		switch {
		case err == nil, errors.Is(err, ErrHeld), postponed(err): // claimed again, in order
			cl.late = cl.late || errors.Is(err, ErrNotSent)
			continue
		case refused(err) && it.row.Attempts == 0:
			cl.decided++
		case refused(err):
			cl.troubled = true
		case errors.Is(err, errLeftOut) && c.db.OnError == OnErrorStop:
			c.breaker.blame(it.dest, it.suspectRow()) // it is the oldest, so it would end every claim
			fallthrough
		default:
			cl.troubled = true
			cl.doubtful = cl.doubtful || isAmbiguous(err) || r.cut || errors.Is(err, context.DeadlineExceeded)
		}
		if v, atFault := c.judge.fail(b, it, err); atFault {
			cl.add(v)
		} else if note, ok := c.judge.note(it, err); !cl.deferRow(it) && ok {
			cl.add(note)
			cl.notes++
		}
	}
	return accepted == len(b.items)
}

// deferRow defers a row for the pause of its destination, unless claims can exclude its topic.
func (cl *claim) deferRow(it *item) bool {
	if it.dest.dynamic {
		wait := max(cl.c.pauses.deferral(it.dest, time.Now()), deferFactor*cl.c.passing)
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
// that failed longest ago, or never. After an ambiguous failure it prefers the youngest, because
// poison events gather at the front. The order within each key stays.
func probesFirst(items []*item) {
	probes := map[*destination]*item{}
	for _, it := range heads(items) {
		best := probes[it.dest]
		if it.dest.failedAgain() && (best == nil || it.lastFailure() < best.lastFailure() || it.lastFailure() == 0 && isAmbiguous(it.dest.cause)) {
			probes[it.dest] = it
		}
	}
	for d, probe := range probes {
		first, at := slices.IndexFunc(items, func(it *item) bool { return it.dest == d }), slices.Index(items, probe)
		copy(items[first+1:], items[first:at])
		items[first] = probe
	}
}
