package compete

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/callctx"
	"github.com/postrider/postrider/relay/internal/engine/publish"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/judge"
	"github.com/postrider/postrider/relay/internal/spec"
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
	c *Competitor
	state.Outcomes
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
	limited []driver.RowID

	publishing time.Duration // the time that was not spent in the database
}

// Rows are deferred for deferFactor times as long as passing over them has taken.
const deferFactor = 4

// run claims, publishes and settles.
func (cl *claim) run(ctx context.Context) (err error) {
	c, excluded := cl.c, cl.c.Router.Excluded()
	began := time.Now()
	var locked, published time.Time
	if cl.excluded = len(excluded); cl.sparing {
		ctx, excluded = callctx.WithoutRetries(ctx), slices.Concat(excluded, c.Router.Probing(), c.Pace.slow)
	} else if cl.fresh = c.Pace.freshProbes > 0 && len(c.Router.Probing()) > 0; cl.fresh {
		ctx = callctx.WithoutRetries(ctx)
	}
	ctx, postponedDead := callctx.CountPostponed(ctx)
	// Config.validate has checked that the store is a Claimer.
	cl.claimed, err = c.DB.Store.(driver.Claimer).Compete(callctx.WithClaimBytes(ctx, c.Share.Budget), c.Rows, excluded, func(ctx context.Context, rows []driver.Row) driver.Settlement {
		locked = time.Now()
		cl.publish(ctx, rows)
		published = time.Now()
		return cl.Settlement(driver.Fence{})
	})
	cl.publishing = published.Sub(locked)
	c.Metrics.Fetched(cmp.Or(locked, time.Now()).Sub(began))
	if cl.Len() > 0 {
		c.Metrics.Settled(&cl.Outcomes, driver.Settled{}, postponedDead(), err, time.Since(published))
	}
	if err == nil {
		c.Health.LogPostponed(postponedDead())
	}
	return err
}

// uncovered reports whether the next claim may reach rows that stood behind those of this one.
func (cl *claim) uncovered() bool {
	return cl.claimed > 0 && (cl.full && cl.deferred || len(cl.c.Router.Excluded()) > cl.excluded)
}

func (cl *claim) publish(ctx context.Context, rows []driver.Row) {
	c := cl.c
	// "postrider pause" does not wait for an expired lease, so the next claim reads the pauses again.
	// If that one is as slow, it sends: otherwise a slow database would end all delivery.
	if cl.expired = !c.admitted(); cl.expired && !c.expired {
		cl.late = true
		return
	}
	var items []*state.Item
	expired := 0
	for i := range rows {
		cl.bytes += int64(len(rows[i].Payload))
		if state.ShowsFailure(&rows[i]) {
			cl.retries++
		}
		if rows[i].Attempts > 0 || state.UncountedFailures(&rows[i]) > 0 {
			cl.failed++
		}
		t := c.Router.Route(&rows[i])
		if t == nil || c.Pauses.Topic(t) { // it stays as it is
			continue
		}
		d := c.Router.Destination(t, &rows[i])
		it := &state.Item{Row: rows[i], Dest: d, Queue: &state.Queue{Key: rows[i].Key, Topic: t, Dest: d}}
		if !c.Screen.Stops(it) {
			items = append(items, it)
			continue
		}
		if c.Screen.Expired(it) {
			expired++
		}
		cl.Add(c.Screen.Verdict(it))
		cl.decided++
	}
	c.Screen.LogExpired(expired)
	cl.full = len(rows) == c.Rows || cl.bytes >= c.Share.Budget
	if cl.skipped = c.search.skip(cl, items); cl.skipped {
		cl.deferred = cl.full
		return
	}
	items, behind := c.search.split(cl, items)
	failedLast(items)
	batches := cl.divide(items)
	c.Publisher.Prepare(batches...)
	// The end of Run must not cut a claim in two: what is claimed is sent.
	calls := &claimCalls{Env: c.Env, publisher: c.Publisher, claim: cl}
	late, ended := calls.run(context.WithoutCancel(ctx), slices.Clone(batches))
	cl.late, cl.ended = cl.late || late, ended
	for _, b := range batches {
		if b.Resolution != nil {
			c.Connection.Adopt(b.Resolution.Server) // no fetch tells of a failover here
		}
	}
	for _, m := range c.search.passOver(cl, items, behind) {
		if !slices.Contains(cl.limited, m.ID) {
			cl.Add(state.Verdict{Mark: m})
		}
	}
}

// divide makes one batch for each outlet. An event gets its own if a failure ends the claim, if its
// broker is a [Queuer], or if the judge wants that. The events of a key stay in order, also if they
// go to several outlets.
func (cl *claim) divide(items []*state.Item) []*state.Batch {
	var done, batches []*state.Batch
	queues := map[driver.Key]*state.Queue{}
	flush := func() {
		// Probes go last, because they may use up all the time.
		slices.SortStableFunc(batches, func(a, b *state.Batch) int {
			return cmp.Compare(a.Items[0].Dest.Judge.State(), b.Items[0].Dest.Judge.State())
		})
		for _, b := range batches {
			if b.Outlet.PerEvent() {
				done = append(done, b.Singles()...)
			} else {
				done = append(done, b)
			}
		}
		batches = nil
		clear(queues)
	}
	for _, it := range items {
		key, o := it.Row.Key, it.Dest.Outlet
		alone := it.Standing().Alone
		if q := queues[key]; alone || cl.c.DB.OnError == spec.OnErrorStop || q != nil && q.Dest.Outlet != o {
			flush()
		}
		if q := queues[key]; q != nil {
			it.Queue = q
		} else if key.Key != "" {
			queues[key] = it.Queue
		}
		at := slices.IndexFunc(batches, func(b *state.Batch) bool { return b.Outlet == o })
		if at < 0 {
			at, batches = len(batches), append(batches, &state.Batch{Outlet: o})
		}
		if batches[at].Items = append(batches[at].Items, it); alone || it.Dest.Splitter.Full(len(batches[at].Items)) {
			flush()
		}
	}
	flush()
	return done
}

// sift removes the events of destinations that must not be sent to. It reports whether some are left.
func (cl *claim) sift(b *state.Batch) bool {
	cl.leave(b, func(it *state.Item) bool {
		blocked := cl.c.Pauses.Blocks(it.Dest) || cl.sparing && it.Dest.IsHalfOpen()
		if blocked && cl.deferRow(it) {
			cl.deferred, cl.troubled = true, true
		}
		return blocked
	})
	return len(b.Items) > 0
}

// leave removes the events that match from a batch. A later claim takes them again.
func (cl *claim) leave(b *state.Batch, match func(*state.Item) bool) {
	b.Items = slices.DeleteFunc(b.Items, match)
}

// admit reports whether the judge lets a batch be sent now. If not, its event is deferred.
func (cl *claim) admit(b *state.Batch) bool {
	it := b.Items[0]
	ok, _ := it.Dest.Judge.Admit(it.EventRef(), time.Now())
	if ok = ok || len(b.Items) > 1; !ok {
		cl.Add(state.Verdict{Mark: state.Deferred(it, state.StuckAfter, nil)})
	}
	return ok
}

// begin is told that a batch is sent now, and returns that time.
func (cl *claim) begin(b *state.Batch) time.Time {
	now := time.Now()
	b.Began, b.Probe = cl.c.Breaker.Calls, b.Items[0].Dest.IsHalfOpen()
	if b.Outlet.PerEvent() {
		b.Items[0].Dest.Start(false, now)
	}
	cl.c.Throttle.BookBatch(b, now)
	return now
}

// record takes the results of a batch. It reports false if an event failed. more says that
// other keys are left to probe its destination.
func (cl *claim) record(r callResult, more bool) bool {
	c, b := cl.c, r.batch
	accepted := c.Policy.Accept(b, r.errs, r.took, cl.Deliver)
	for i, err := range r.errs {
		it := b.Items[i]
		if t := it.Queue.Topic; r.took >= state.StuckAfter && it.Row.Attempts == 0 && t.Dest != nil && !slices.Contains(cl.slow, t.Name) {
			cl.slow, cl.troubled = append(cl.slow, t.Name), true
		}
		switch {
		case err == nil, errors.Is(err, errclass.ErrHeld), errclass.Postponed(err): // claimed again, in order
			cl.late = cl.late || errors.Is(err, errclass.ErrNotSent)
			continue
		case errclass.Refused(err) && it.Row.Attempts == 0:
			cl.decided++
		case errclass.Refused(err):
			cl.troubled = true
		default:
			cl.troubled = true
			cl.doubtful = cl.doubtful || errclass.IsAmbiguous(err) || r.cut || errors.Is(err, context.DeadlineExceeded)
		}
		cl.fail(b, it, err, more)
	}
	switch d := b.Items[0].Dest; {
	case b.Outlet.PerEvent():
		d.Load.End(false, time.Now())
		d.LearnRequest(r.errs[0], false, r.took)
	case accepted > 0:
		d.Splitter.Answered()
	case errclass.IsAmbiguous(r.errs[0]) && !d.IsClosed():
		d.Splitter.Crashed(len(b.Items))
	}
	return accepted == len(b.Items)
}

// fail decides about a failed row. Later events of its key pass a row that is held, so one that may
// only have met the start of an outage stays in its place.
func (cl *claim) fail(b *state.Batch, it *state.Item, err error, moreProbes bool) {
	v, fault := cl.c.Policy.Fail(b, it, err, moreProbes)
	cl.retrySoon = cl.retrySoon || fault == judge.Unclear || fault == judge.Own
	switch {
	case fault == judge.Proven:
		cl.Add(v)
		return
	case fault != judge.Outage && errclass.RetryDelay(err) > 0:
		cl.limited = append(cl.limited, it.Row.ID)
	case fault == judge.Own:
		if it.Dest.Judge.FailuresLast() {
			v = v.HeldFor(cl.c.Policy.BeforeExpiry(it, max(v.Mark.After, cl.c.Pace.leastWait())))
		}
	case fault == judge.Unclear && (errclass.IsAmbiguous(err) || it.Standing().Rank == 0): // without a record, only its row can remember
	case errors.Is(err, errclass.ErrLeftOut) && cl.c.DB.OnError == spec.OnErrorStop: // it is the oldest, so it would end every claim
		v = v.HeldFor(backoff.FirstRetry)
	case fault == judge.Unclear, cl.deferRow(it), !publish.WorthNoting(it, err):
		return
	}
	cl.Add(v)
	cl.uncounted++
}

// deferRow defers a row for the pause of its destination, unless claims can exclude its topic.
func (cl *claim) deferRow(it *state.Item) bool {
	if it.Dest.Dynamic {
		wait := max(cl.c.Pauses.Deferral(it.Dest, time.Now()), deferFactor*cl.c.passing)
		cl.Add(state.Verdict{Mark: state.Deferred(it, wait, it.Dest.Judge.Cause())})
	}
	return it.Dest.Dynamic
}

// heads returns the first event of each key. Only those may be tried before all others.
func heads(items []*state.Item) (out []*state.Item) {
	seen := map[driver.Key]bool{}
	for _, it := range items {
		if k := it.Row.Key; k.Key == "" || !seen[k] {
			out, seen[k] = append(out, it), true
		}
	}
	return out
}

// failingByKey counts the events of each key that are known to fail at the destinations of a claim.
func failingByKey(items []*state.Item) map[driver.Key]int {
	failing, seen := map[driver.Key]int{}, map[*state.Destination]bool{}
	for _, it := range items {
		if seen[it.Dest] || it.Row.Key.Key == "" {
			continue
		}
		if seen[it.Dest] = true; it.Dest.Judge.Scoring() {
			continue
		}
		for ref := range it.Dest.Judge.Failing() {
			if ref.Key.Key != "" {
				failing[ref.Key]++
			}
		}
	}
	return failing
}

// failedLast orders the events of a competing claim, in which a failure can end the claim or use up
// its time. Keys whose first event has failed without a refusal go last. The order within each key stays.
//
// No key is held, so a key that always fails keeps bringing untried events. Those would take the
// probes, so among the untried keys, those with the fewest failing events go first.
func failedLast(items []*state.Item) {
	ranks, ofKey, failing := make(map[*state.Item]uint64, len(items)), map[driver.Key]uint64{}, failingByKey(items)
	for _, it := range heads(items) {
		if ranks[it] = it.Standing().Rank; it.Row.Key.Key != "" {
			ofKey[it.Row.Key] = ranks[it]
		}
	}
	rank := func(it *state.Item) uint64 { return max(ranks[it], ofKey[it.Row.Key]) }
	compare := func(a, b *state.Item) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(failing[a.Row.Key], failing[b.Row.Key]))
	}
	slices.SortStableFunc(items, compare)
	untried := map[*state.Destination][]*state.Item{}
	for _, it := range items {
		d := it.Dest
		r, head := ranks[it]
		searching := d.FailedAgain() && (errclass.IsAmbiguous(d.Judge.Cause()) || d.WorthSearching())
		if some := untried[d]; searching && head && r == 0 && (some == nil || compare(some[0], it) == 0) {
			untried[d] = append(some, it)
		}
	}
	for d, some := range untried {
		probe := some[d.Judge.PickProbe(len(some))]
		first, at := slices.IndexFunc(items, func(it *state.Item) bool { return it.Dest == d }), slices.Index(items, probe)
		copy(items[first+1:], items[first:at])
		items[first] = probe
	}
}
