package relay

import (
	"sync"
	"time"
)

// rateLimit is the schedule that all pumps of a relay share for [Config].MaxRate.
//
// Each batch books the time that its events take at that rate, after what is already booked.
// Its pump sends no other batch until then. So databases take turns, and an idle one costs nothing.
//
// The wait lies between batches and between claims, so it uses up no publish timeout, holds no
// row lock and delays no stop. A fetch brings at most a second's events (Config.withDefaults),
// because only the next fetch tells of another topic or of an operator's pause.
//
// The limit applies per process. A shared limit would need a row that every batch updates, and
// relays of different databases have no common table.
type rateLimit struct {
	rate int // events a second; 0 for no limit

	mu     sync.Mutex
	booked time.Time
}

// rateSteps is the number of batches over which a second's events are spread.
const rateSteps = 10

// batchSize limits a batch to the events of one step, or of the time that the last batch took.
// Few batches are in flight at once, so small ones to a slow broker would stay far below the rate.
func (r *rateLimit) batchSize(events int, took time.Duration) int {
	if r.rate == 0 {
		return events
	}
	return min(events, max(r.rate/rateSteps, int(float64(r.rate)*min(took.Seconds(), 1)), 1))
}

// book returns when the pump that sends these events may send its next batch.
func (r *rateLimit) book(events int, now time.Time) time.Time {
	if r.rate == 0 {
		return time.Time{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	// One step of unused time is made up for, or each late timer would lower the rate.
	r.booked = latest(r.booked, now.Add(-time.Second/rateSteps)).Add(time.Duration(events) * time.Second / time.Duration(r.rate))
	return r.booked
}

// throttle owns one pump's place in the rate limit's schedule.
type throttle struct {
	*env
	limit         *rateLimit
	nextBatch     time.Time
	fetchesAtRead int64 // the number of fetches when held keys were last read
}

// admitsBatch reports whether a batch may begin. If not, the loop wakes when it may.
func (t *throttle) admitsBatch(now time.Time) bool { return t.loop.reached(t.nextBatch, now) }

func (t *throttle) book(events int, now time.Time) { t.nextBatch = t.limit.book(events, now) }

// admitKeyRead returns how many rows of held keys may be read now. Under a rate limit a
// backlog keeps the buffer full for a long time, so these reads take turns with fetches.
func (t *throttle) admitKeyRead(roomForFetch bool) int {
	if t.limit.rate == 0 {
		return rowsPerRead
	}
	fetches := t.metrics.fetches.Load()
	if !roomForFetch && t.fetchesAtRead == fetches {
		return 0
	}
	t.fetchesAtRead = fetches
	return min(rowsPerRead, max(t.db.Batch/2, 1))
}
