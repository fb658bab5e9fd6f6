package relay

import (
	"slices"
	"time"

	"github.com/postrider/postrider/relay/internal/judge"
)

// evictor keeps destinations that fail from filling the buffer and starving the others.
//
// When there is no room for a fetch, it evicts the waiting rows of stuck destinations:
//
//   - If the destination is the only one of its topics, its waiting rows are dropped. Fetches
//     exclude the topics until one of its batches returns.
//   - If the destination varies within a topic, a fetch would bring the same rows again. They
//     are therefore held in the store for as long as the destination pauses. Those behind a batch
//     in flight are held until it is their turn.
//
// It also trims two kinds of backlog earlier, because each row in the buffer slows every fetch.
// A destination that has not answered keeps only the keys for a round of probes. Retries that
// would wait long are held in the store again ([admit.RetryPace]).
type evictor struct {
	*env
	router   *router
	pauses   *pauses
	buffer   *buffer
	changes  *changes
	heldKeys *heldKeys
	poller   *poller
	// readAgain is called when rows that were excluded may be read again.
	readAgain func(now time.Time)

	excluded map[*destination]struct{} // those that are evicted
	nextTrim time.Time
}

const (
	// stuckAfter is how long a destination's batches may be in flight before it counts as stuck.
	stuckAfter = 250 * time.Millisecond
	trimEvery  = 50 * time.Millisecond
)

func (e *evictor) reset() {
	for d := range e.excluded {
		d.evicted = false
	}
	e.excluded = map[*destination]struct{}{}
}

// step follows the dispatcher's step, so a destination without a batch has nothing left to send.
func (e *evictor) step(now time.Time) {
	for d := range e.excluded {
		if d.load.Batches == 0 {
			e.include(d, now)
		}
	}
	if e.buffer.queued <= e.db.Batch/32 || now.Before(e.nextTrim) {
		return
	}
	e.nextTrim = now.Add(trimEvery)
	crowded := e.buffer.queued > e.db.Batch/8 && len(e.router.destinations) > 1
	for _, d := range e.router.destinations {
		if d.pace.KeepsFailing() {
			e.trimRetries(d, now)
		}
		if crowded && !d.dynamic && stalled(d, now) {
			e.keepProbes(d)
		}
	}
}

// stalled reports whether a destination that has not proven itself is slow to answer.
func stalled(d *destination, now time.Time) bool {
	since := d.load.FirstSent
	if d.worthHolding() { // its rows must stay for the whole round of probes
		since = d.load.Moved
	}
	return d.load.Batches > 0 && d.unproven() && now.Sub(since) >= stuckAfter
}

// keepProbes drops a destination's keys except the youngest and a few retries.
func (e *evictor) keepProbes(d *destination) {
	e.exclude(d)
	keep := slices.Concat(d.ready[max(len(d.ready)-judge.ProbesPerRound, 0):], d.retries[:min(len(d.retries), judge.ProbesPerRound)])
	e.buffer.dropReady(d, func(q *queue) bool { return !slices.Contains(keep, q) })
}

// search holds a destination's keys up to its youngest failed probe, if they fill a fetch. The
// next fetch then brings the rows behind them.
func (e *evictor) search(d *destination) {
	if !d.failedAgain() || !d.worthHolding() || d.queued+judge.ProbesPerRound < e.db.Batch && (!e.poller.backlog || 2*d.queued < e.buffer.queued) {
		return
	}
	sampled := func(q *queue) bool {
		return len(q.waiting) > 0 && !q.held && q.waiting[0].row.ID.compare(d.probed) <= 0
	}
	e.holdReady(d, sampled, d.passedOver)
}

// trimRetries holds the youngest retries that a destination will not reach soon.
func (e *evictor) trimRetries(d *destination, now time.Time) (trimmed bool) {
	keep := d.pace.Keeps(max(e.db.Batch/4, 1))
	if len(d.retries) <= keep {
		return false
	}
	excess := map[*queue]bool{}
	for _, q := range d.retries[keep:] {
		excess[q] = true
	}
	e.holdReady(d, func(q *queue) bool { return excess[q] }, func(it *item) Mark { return deferred(it, d.pace.Book(now, firstRetry, longestRetry), nil) })
	return true
}

// makeRoom reports whether it evicted anything. If not, the loop wakes when it may.
func (e *evictor) makeRoom(now time.Time) (evicted bool) {
	if e.buffer.queued < e.db.Batch/2 && e.buffer.bytes < e.share.budget/2 {
		return false // the settles in flight make room
	}
	stuck := map[*destination]bool{}
	for _, d := range e.router.destinations {
		// A half-open destination without a batch in flight stays. Fetches include its topics,
		// and would bring the same rows back at once.
		switch {
		case d.queued == 0:
		case e.pauses.blocks(d) || e.stuck(d, now):
			evicted = true
			// A Queuer whose rows all wait behind slow requests still has slots for other keys.
			if !d.outlet.perEvent() || d.unproven() || e.pauses.blocks(d) || d.readyKeys() > 0 {
				e.evict(d, now)
			}
			if d.queued > 0 {
				stuck[d] = true
			}
		case d.pace.Failing():
			evicted = e.trimRetries(d, now) || evicted
		}
	}
	if len(stuck) > 0 {
		e.holdBehindBatches(stuck)
	}
	return evicted
}

// stuck reports whether a destination's rows should not wait in a full buffer for its batches.
func (e *evictor) stuck(d *destination, now time.Time) bool {
	return stalled(d, now) || d.load.Batches > 0 && (d.isHalfOpen() && !d.worthHolding() || e.loop.reached(d.load.Moved.Add(stuckAfter), now))
}

// holdBehindBatches keeps one waiting row of each key that has a batch in flight to one of the destinations.
func (e *evictor) holdBehindBatches(stuck map[*destination]bool) {
	for _, q := range e.buffer.queues {
		if stuck[q.dest] && q.sending > 0 && len(q.waiting) > 1 {
			e.heldKeys.holdBeyond(q, 1)
		}
	}
}

func (e *evictor) evict(d *destination, now time.Time) {
	if d.dynamic {
		wait := e.pauses.deferral(d, now)
		e.holdReady(d, everyQueue, func(it *item) Mark { return deferred(it, wait, d.judge.Cause()) })
		return
	}
	if e.search(d); d.load.Batches > 0 { // otherwise a pause already excludes its topics
		e.exclude(d)
	}
	e.buffer.dropWhere(func(q *queue) bool { return q.dest == d })
}

// holdReady holds those ready keys of a destination that match.
func (e *evictor) holdReady(d *destination, match func(*queue) bool, mark func(first *item) Mark) {
	e.buffer.unready(d, match, func(q *queue) {
		if rows := e.buffer.cut(q, 0); len(rows) > 0 {
			e.heldKeys.hold(rows, mark(rows[0]))
		}
	})
}

func (e *evictor) exclude(d *destination) {
	d.evicted, e.excluded[d] = true, struct{}{}
	e.changes.note()
}

func (e *evictor) include(d *destination, now time.Time) {
	d.evicted = false
	if delete(e.excluded, d); !d.isOpen() {
		e.readAgain(now)
	}
}

// readmit is told that a batch of a destination has returned. One that has not answered first
// uses the probes that it kept.
func (e *evictor) readmit(d *destination, now time.Time) {
	if d.evicted && (!d.unproven() || d.readyKeys() == 0) {
		e.include(d, now)
	}
}

// stranded counts the buffered rows of destinations that a Drain does not wait for.
func (e *evictor) stranded() (rows int) {
	for _, d := range e.router.destinations {
		if e.pauses.blocks(d) && !d.worthWaiting() {
			rows += d.queued
		}
	}
	return rows
}
