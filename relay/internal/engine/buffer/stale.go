package buffer

import (
	"time"

	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
)

// Freshness drops rows that have waited long in the buffer, so that they are read again before
// they are sent. An operator may have cancelled their events, which only the table tells.
//
// Rows that have waited out an outage or a pause are read again before the destination's next
// batch. The backlog of a slow destination is read again after staleAfter.
type Freshness struct {
	buffer    *Buffer
	resuming  map[*destinations.Destination]bool
	nextSweep time.Time
}

const (
	staleAfter      = 9 * time.Second
	staleSweepEvery = time.Second
)

// NewFreshness returns the guard of a buffer.
func NewFreshness(b *Buffer) *Freshness {
	return &Freshness{buffer: b, resuming: map[*destinations.Destination]bool{}}
}

// Resumes is told that a destination which has kept its rows waiting may get a batch again.
func (f *Freshness) Resumes(d *destinations.Destination) {
	if d.Queued() > 0 {
		f.resuming[d] = true
	}
}

// Step comes before batches are formed. It needs no timer, because nothing is sent without a step.
func (f *Freshness) Step(now time.Time) {
	defer clear(f.resuming)
	before := f.buffer.queued
	if before == 0 || len(f.resuming) == 0 && now.Before(f.nextSweep) {
		return
	}
	f.nextSweep = now.Add(staleSweepEvery)
	cause := cadence.RowsReturned // slow customers are usual, and must not keep all held keys being scanned
	f.buffer.DropWhere(func(q *Queue) bool {
		stale := f.stale(q, now)
		if stale && !q.dest.IsCustomer() {
			cause = cadence.Unblocked
		}
		return stale
	})
	if f.buffer.queued < before {
		f.buffer.Changes.poller.ReadAgain(cause)
	}
}

func (f *Freshness) stale(q *Queue, now time.Time) bool {
	if q.Len() == 0 || f.buffer.router.Pauses().Blocks(q.dest) {
		return false
	}
	// The retries without a key are read together, so none may wait long for the judge.
	awaited := q.held && q.Key.Key == "" && q.First().Standing().Suspected
	limit := staleAfter
	if f.resuming[q.dest] || awaited {
		limit = admit.Silence
	}
	return now.Sub(q.First().added) >= limit
}
