package admit

import (
	"math"
	"time"
)

// Ramp is one destination's limit during a slow start. Its batches hold 1, 2, 4 … events, and each
// waits until the one before is settled.
//
// A row that killed the last relay is usually among the first. So the first aloneEvents events all
// go alone, as far as that takes no more than aloneTime.
type Ramp struct {
	round    int
	size     int
	began    time.Time
	batches  int
	settling bool // the outcomes of the last batch have not committed
}

const (
	aloneEvents = 16
	aloneTime   = 200 * time.Millisecond
)

// Limit returns the most events for the next batch, and whether the limit is still below a whole
// batch. Each new round restarts the ramp.
func (r *Ramp) Limit(round, batch int, now time.Time) (events int, ramping bool) {
	if r.round != round {
		*r = Ramp{round: round, size: 1, began: now}
	}
	switch {
	case r.size > batch:
		return math.MaxInt, false
	case r.settling:
		return 0, true
	}
	return r.size, true
}

// Answered stops further batches until Settled is called.
func (r *Ramp) Answered() { r.settling = true }

// Settled is told that the outcomes of a batch of some round have committed.
func (r *Ramp) Settled(round int, now time.Time) {
	if r.round != round {
		return
	}
	r.settling = false
	r.batches++
	if r.batches >= aloneEvents || now.Sub(r.began) >= aloneTime {
		r.size *= 2
	}
}
