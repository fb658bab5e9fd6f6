package destinations

import (
	"time"

	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/engine/env"
)

// Throttle owns one database's place in the schedule of the relay's rate limit.
type Throttle struct {
	*env.Env
	limit *admit.RateLimit
	batch int

	nextBatch     time.Time
	fetchesAtRead int64 // the number of fetches when held keys were last read
}

// NewThrottle returns the throttle of a database whose fetches bring up to batch rows.
func NewThrottle(e *env.Env, limit *admit.RateLimit, batch int) *Throttle {
	return &Throttle{Env: e, limit: limit, batch: batch}
}

// Limited reports whether the relay has a rate limit.
func (t *Throttle) Limited() bool { return t.limit.Rate > 0 }

// NextBatch returns when the next batch may begin.
func (t *Throttle) NextBatch() time.Time { return t.nextBatch }

// AdmitsBatch reports whether a batch may begin. If not, the loop wakes when it may.
func (t *Throttle) AdmitsBatch(now time.Time) bool { return t.Loop.Reached(t.nextBatch, now) }

// BatchSize returns the most events for an outlet's next batch.
func (t *Throttle) BatchSize(o *Outlet) int { return t.limit.BatchSize(t.batch, o.took) }

// Book books the events of a batch, unless no broker gets them.
func (t *Throttle) Book(o *Outlet, events int, now time.Time) {
	if o.Sink() == "" {
		t.nextBatch = t.limit.Book(events, now)
	}
}

const rowsPerRead = 2000

// AdmitKeyRead returns how many rows of held keys may be read now. Under a rate limit a
// backlog keeps the buffer full for a long time, so these reads take turns with fetches.
func (t *Throttle) AdmitKeyRead(roomForFetch bool) int {
	if !t.Limited() {
		return rowsPerRead
	}
	fetches := t.Metrics.Fetches()
	if !roomForFetch && t.fetchesAtRead == fetches {
		return 0
	}
	t.fetchesAtRead = fetches
	return min(rowsPerRead, max(t.batch/2, 1))
}
