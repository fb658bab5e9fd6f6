package relay

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/internal/judge"
)

// claim publishes the rows of one competing claim, and owns their outcomes.
//
// A claim takes the oldest rows, so rows that cannot be sent stand before all others each time.
// Two rules get past them, and neither counts an attempt:
//
//   - An event that always fails looks like an outage until another key passes. Other keys are
//     therefore tried first (claim_order.go). If no probe of a full claim passes, its rows are
//     deferred until after the next probe, which then claims the rows behind them (claim_search.go).
//   - A claim cannot exclude a paused destination that shares its topic with others. Its rows are
//     deferred claim after claim, without a wait. The longer that has taken, the longer they are
//     deferred, so that fewer of them are due again before the last was passed.
type claim struct {
	c *competitor
	outcomes
	// sparing says that it leaves out retries, slow destinations and those that are to be probed.
	sparing bool
	// fresh says that it leaves out only the retries, so that a probe is an event that has not failed.
	fresh     bool
	retries   int // the claimed rows that have failed or were deferred
	failed    int // those of them that have failed
	excluded  int // the number of topics that were excluded before it, sparing apart
	claimed   int
	bytes     int64    // of the claimed payloads
	full      bool     // the limit on rows or on bytes was reached
	decided   int      // rows that were rejected for the first time, or that the screen stopped
	deferred  bool     // rows of a paused destination were deferred without a try
	skipped   bool     // nothing was sent, so that the next claim gets the probes
	troubled  bool     // a retry or a destination failed, a call was slow, or rows were deferred
	late      bool     // rows were left for lack of time
	expired   bool     // it got its rows after the lease had expired
	ended     bool     // rows were left behind a failure
	doubtful  bool     // a failure that looks like an outage may be the fault of its event
	retrySoon bool     // an event has failed outside an outage, without using an attempt
	uncounted int      // the marks of failures that used no attempt
	slow      []string // the topics whose only destination was slow to answer first attempts
	// limited has the rows that are held for a Retry-After, whose mark no other may replace.
	limited []RowID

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
	} else if cl.fresh = c.pace.freshProbes > 0 && len(c.router.probing()) > 0; cl.fresh {
		ctx = WithoutRetries(ctx)
	}
	ctx, postponedDead := CountPostponed(ctx)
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
		c.metrics.settled(&cl.outcomes, Settled{postponed: postponedDead()}, err, time.Since(published))
	}
	if err == nil {
		c.health.logPostponed(postponedDead())
	}
	return err
}

// uncovered reports whether the next claim may reach rows that stood behind those of this one.
func (cl *claim) uncovered() bool {
	return cl.claimed > 0 && (cl.full && cl.deferred || len(cl.c.router.excluded()) > cl.excluded)
}

func (cl *claim) publish(ctx context.Context, rows []Row) {
	c := cl.c
	// "postrider pause" does not wait for an expired lease, so the next claim reads the pauses again.
	// If that one is as slow, it sends: otherwise a slow database would end all delivery.
	if cl.expired = !c.admitted(); cl.expired && !c.expired {
		cl.late = true
		return
	}
	var items []*item
	expired := 0
	for i := range rows {
		cl.bytes += int64(len(rows[i].Payload))
		if showsFailure(&rows[i]) {
			cl.retries++
		}
		if rows[i].Attempts > 0 || uncountedFailures(&rows[i]) > 0 {
			cl.failed++
		}
		t := c.router.route(&rows[i])
		if t == nil || c.pauses.topic(t) { // it stays as it is
			continue
		}
		d := c.router.destination(t, &rows[i])
		it := &item{row: rows[i], dest: d, queue: &queue{key: rows[i].Key, topic: t, dest: d}}
		if !c.screen.stops(it) {
			items = append(items, it)
			continue
		}
		if c.screen.expired(it) {
			expired++
		}
		cl.add(c.screen.verdict(it))
		cl.decided++
	}
	c.screen.logExpired(expired)
	cl.full = len(rows) == c.rows || cl.bytes >= c.share.budget
	if cl.skipped = c.search.skip(cl, items); cl.skipped {
		cl.deferred = cl.full
		return
	}
	items, behind := c.search.split(cl, items)
	failedLast(items)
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
	for _, m := range c.search.passOver(cl, items, behind) {
		if !slices.Contains(cl.limited, m.ID) {
			cl.add(verdict{mark: m})
		}
	}
}

// divide makes one batch for each outlet. An event gets its own if a failure ends the claim, if its
// broker is a [Queuer], or if the judge wants that. The events of a key stay in order, also if they
// go to several outlets.
func (cl *claim) divide(items []*item) []*batch {
	var done, batches []*batch
	queues := map[Key]*queue{}
	flush := func() {
		// Probes go last, because they may use up all the time.
		slices.SortStableFunc(batches, func(a, b *batch) int {
			return cmp.Compare(a.items[0].dest.judge.State(), b.items[0].dest.judge.State())
		})
		for _, b := range batches {
			if b.outlet.perEvent() {
				done = append(done, b.singles()...)
			} else {
				done = append(done, b)
			}
		}
		batches = nil
		clear(queues)
	}
	for _, it := range items {
		key, o := it.row.Key, it.dest.outlet
		alone := it.standing().Alone
		if q := queues[key]; alone || cl.c.db.OnError == OnErrorStop || q != nil && q.dest.outlet != o {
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
		if batches[at].items = append(batches[at].items, it); alone || it.dest.splitter.Full(len(batches[at].items)) {
			flush()
		}
	}
	flush()
	return done
}

// sift removes the events of destinations that must not be sent to. It reports whether some are left.
func (cl *claim) sift(b *batch) bool {
	cl.leave(b, func(it *item) bool {
		blocked := cl.c.pauses.blocks(it.dest) || cl.sparing && it.dest.isHalfOpen()
		if blocked && cl.deferRow(it) {
			cl.deferred, cl.troubled = true, true
		}
		return blocked
	})
	return len(b.items) > 0
}

// leave removes the events that match from a batch. A later claim takes them again.
func (cl *claim) leave(b *batch, match func(*item) bool) { b.items = slices.DeleteFunc(b.items, match) }

// admit reports whether the judge lets a batch be sent now. If not, its event is deferred.
func (cl *claim) admit(b *batch) bool {
	it := b.items[0]
	ok, _ := it.dest.judge.Admit(it.eventRef(), time.Now())
	if ok = ok || len(b.items) > 1; !ok {
		cl.add(verdict{mark: deferred(it, stuckAfter, nil)})
	}
	return ok
}

// begin is told that a batch is sent now, and returns that time.
func (cl *claim) begin(b *batch) time.Time {
	now := time.Now()
	b.began, b.probe = cl.c.breaker.calls, b.items[0].dest.isHalfOpen()
	if b.outlet.perEvent() {
		b.items[0].dest.start(false, now)
	}
	cl.c.throttle.bookBatch(b, now)
	return now
}

// record takes the results of a batch. It reports false if an event failed. more says that
// other keys are left to probe its destination.
func (cl *claim) record(r callResult, more bool) bool {
	c, b := cl.c, r.batch
	accepted := c.policy.accept(b, r.errs, r.took, cl.deliver)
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
		default:
			cl.troubled = true
			cl.doubtful = cl.doubtful || isAmbiguous(err) || r.cut || errors.Is(err, context.DeadlineExceeded)
		}
		cl.fail(b, it, err, more)
	}
	switch d := b.items[0].dest; {
	case b.outlet.perEvent():
		d.load.End(false, time.Now())
		d.learnRequest(r.errs[0], false, r.took)
	case accepted > 0:
		d.splitter.Answered()
	case isAmbiguous(r.errs[0]) && !d.isClosed():
		d.splitter.Crashed(len(b.items))
	}
	return accepted == len(b.items)
}

// fail decides about a failed row. Later events of its key pass a row that is held, so one that may
// only have met the start of an outage stays in its place.
func (cl *claim) fail(b *batch, it *item, err error, moreProbes bool) {
	v, fault := cl.c.policy.fail(b, it, err, moreProbes)
	cl.retrySoon = cl.retrySoon || fault == judge.Unclear || fault == judge.Own
	switch {
	case fault == judge.Proven:
		cl.add(v)
		return
	case fault != judge.Outage && RetryDelay(err) > 0:
		cl.limited = append(cl.limited, it.row.ID)
	case fault == judge.Own:
		if it.dest.judge.FailuresLast() {
			v = v.heldFor(cl.c.policy.beforeExpiry(it, max(v.mark.After, cl.c.pace.leastWait())))
		}
	case fault == judge.Unclear && (isAmbiguous(err) || it.standing().Rank == 0): // without a record, only its row can remember
	case errors.Is(err, errLeftOut) && cl.c.db.OnError == OnErrorStop: // it is the oldest, so it would end every claim
		v = v.heldFor(firstRetry)
	case fault == judge.Unclear, cl.deferRow(it), !worthNoting(it, err):
		return
	}
	cl.add(v)
	cl.uncounted++
}

// deferRow defers a row for the pause of its destination, unless claims can exclude its topic.
func (cl *claim) deferRow(it *item) bool {
	if it.dest.dynamic {
		wait := max(cl.c.pauses.deferral(it.dest, time.Now()), deferFactor*cl.c.passing)
		cl.add(verdict{mark: deferred(it, wait, it.dest.judge.Cause())})
	}
	return it.dest.dynamic
}
