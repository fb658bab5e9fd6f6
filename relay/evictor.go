package relay

import "time"

// evictor keeps a destination that does not answer from filling the buffer and starving the
// others. It acts only when there is no room for a fetch, and only on stuck destinations:
//
//   - If the destination is the only one of its topics, its waiting rows are dropped. Fetches
//     exclude the topics until one of its batches returns.
//   - If the destination varies within a topic, a fetch would bring the same rows again. They
//     are therefore held in the store for as long as the destination pauses.
type evictor struct {
	*env
	router   *router
	pauses   *pauses
	buffer   *buffer
	changes  *changes
	heldKeys *heldKeys
	// readAgain is called when rows that were excluded may be read again.
	readAgain func(now time.Time)
}

// stuckAfter is how long a destination's batches may be in flight before it counts as stuck.
const stuckAfter = 250 * time.Millisecond

func (e *evictor) reset() {
	for _, d := range e.router.destinations {
		d.evicted = false
	}
}

// makeRoom reports whether it evicted anything. If not, the loop wakes when it may.
func (e *evictor) makeRoom(now time.Time) (evicted bool) {
	if e.buffer.queued < e.db.Batch/2 && e.buffer.bytes < e.buffer.budget/2 {
		return false // the settles in flight make room
	}
	for _, d := range e.router.destinations {
		// A half-open destination without a batch in flight stays. Fetches include its topics,
		// and would bring the same rows back at once.
		if d.queued > 0 && (e.pauses.blocks(d) || d.batches > 0 && (d.isHalfOpen() || e.loop.reached(d.moved.Add(stuckAfter), now))) {
			evicted = true
			e.evict(d, now)
		}
	}
	return evicted
}

func (e *evictor) evict(d *destination, now time.Time) {
	if !d.dynamic {
		d.evicted = d.batches > 0 // otherwise a pause already excludes its topics
		e.changes.note()
		e.buffer.dropWhere(func(q *queue) bool { return q.dest == d })
		return
	}
	wait := e.pauses.deferral(d, now)
	e.buffer.unready(d, everyQueue, func(q *queue) {
		if rows := e.buffer.cut(q, 0); len(rows) > 0 {
			e.heldKeys.hold(rows, deferred(rows[0], wait, d.cause))
		}
	})
}

// readmit is told that a batch of a destination has returned.
func (e *evictor) readmit(d *destination, now time.Time) {
	if d.evicted {
		d.evicted = false
		e.readAgain(now)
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
