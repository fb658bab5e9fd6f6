package relay

import "time"

// freshness drops rows that have waited long in the buffer, so that they are read again before
// they are sent. An operator may have cancelled their events, which only the table tells.
//
// Rows that have waited out an outage or a pause are read again before the destination's next
// batch. The backlog of a slow destination is read again after staleAfter.
type freshness struct {
	buffer    *buffer
	pauses    *pauses
	readAgain func(now time.Time)

	resuming  map[*destination]bool
	nextSweep time.Time
}

const (
	staleAfter      = 9 * time.Second
	staleSweepEvery = time.Second
)

// resumes is told that a destination which has kept its rows waiting may get a batch again.
func (f *freshness) resumes(d *destination) {
	if d.queued > 0 {
		f.resuming[d] = true
	}
}

// step precedes the dispatcher's step. It needs no timer, because nothing is sent without a step.
func (f *freshness) step(now time.Time) {
	if f.buffer.queued == 0 || len(f.resuming) == 0 && now.Before(f.nextSweep) {
		clear(f.resuming)
		return
	}
	f.nextSweep = now.Add(staleSweepEvery)
	before := f.buffer.queued
	f.buffer.dropWhere(func(q *queue) bool {
		if len(q.waiting) == 0 || f.pauses.blocks(q.dest) {
			return false
		}
		age := now.Sub(q.waiting[0].added)
		// The retries without a key are read together, so none may wait long for the judge.
		awaited := q.held && q.key.Key == "" && q.waiting[0].standing().Suspected
		return age >= staleAfter || age >= stuckAfter && (f.resuming[q.dest] || awaited)
	})
	if clear(f.resuming); f.buffer.queued < before {
		f.readAgain(now)
	}
}
