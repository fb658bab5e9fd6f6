package buffer

import (
	"time"

	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/state"
)

// Freshness drops rows that have waited long in the buffer, so that they are read again before
// they are sent. An operator may have cancelled their events, which only the table tells.
//
// Rows that have waited out an outage or a pause are read again before the destination's next
// batch. The backlog of a slow destination is read again after staleAfter.
type Freshness struct {
	Buffer    *Buffer
	Pauses    *destinations.Pauses
	ReadAgain func(now time.Time)

	Resuming  map[*state.Destination]bool
	nextSweep time.Time
}

const (
	staleAfter      = 9 * time.Second
	staleSweepEvery = time.Second
)

// Resumes is told that a destination which has kept its rows waiting may get a batch again.
func (f *Freshness) Resumes(d *state.Destination) {
	if d.Queued > 0 {
		f.Resuming[d] = true
	}
}

// Step precedes the dispatcher's step. It needs no timer, because nothing is sent without a step.
func (f *Freshness) Step(now time.Time) {
	if f.Buffer.Queued == 0 || len(f.Resuming) == 0 && now.Before(f.nextSweep) {
		clear(f.Resuming)
		return
	}
	f.nextSweep = now.Add(staleSweepEvery)
	before := f.Buffer.Queued
	f.Buffer.DropWhere(func(q *state.Queue) bool {
		if len(q.Waiting) == 0 || f.Pauses.Blocks(q.Dest) {
			return false
		}
		age := now.Sub(q.Waiting[0].Added)
		// The retries without a key are read together, so none may wait long for the judge.
		awaited := q.Held && q.Key.Key == "" && q.Waiting[0].Standing().Suspected
		return age >= staleAfter || age >= state.StuckAfter && (f.Resuming[q.Dest] || awaited)
	})
	if clear(f.Resuming); f.Buffer.Queued < before {
		f.ReadAgain(now)
	}
}
