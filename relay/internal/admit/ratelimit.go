package admit

import (
	"sync"
	"time"
)

// RateLimit is the schedule that all pumps of a relay share for its MaxRate.
//
// Each batch books the time that its events take at that rate, after what is already booked.
// Its pump sends no other batch until then. So databases take turns, and an idle one costs nothing.
//
// The wait lies between batches and between claims, so it uses up no publish timeout, holds no
// row lock and delays no stop. A fetch brings at most a second's events,
// because only the next fetch tells of another topic or of an operator's pause.
//
// The limit applies per process. A shared limit would need a row that every batch updates, and
// relays of different databases have no common table.
type RateLimit struct {
	Rate int // events a second; 0 for no limit

	mu     sync.Mutex
	booked time.Time
}

// rateSteps is the number of batches over which a second's events are spread.
const rateSteps = 10

// BatchSize limits a batch to the events of one step, or of the time that the last batch took.
// Few batches are in flight at once, so small ones to a slow broker would stay far below the rate.
func (r *RateLimit) BatchSize(events int, took time.Duration) int {
	if r.Rate == 0 {
		return events
	}
	return min(events, max(r.Rate/rateSteps, int(float64(r.Rate)*min(took.Seconds(), 1)), 1))
}

// Book returns when the pump that sends these events may send its next batch.
func (r *RateLimit) Book(events int, now time.Time) time.Time {
	if r.Rate == 0 {
		return time.Time{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// One step of unused time is made up for, or each late timer would lower the rate.
	r.booked = now.Add(max(r.booked.Sub(now), -time.Second/rateSteps) + time.Duration(events)*time.Second/time.Duration(r.Rate))
	return r.booked
}
