package destinations

import (
	"time"

	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/state"
)

// Throttle owns one pump's place in the rate limit's schedule.
type Throttle struct {
	*env.Env
	Limit         *admit.RateLimit
	NextBatch     time.Time
	fetchesAtRead int64 // the number of fetches when held keys were last read
}

// AdmitsBatch reports whether a batch may begin. If not, the loop wakes when it may.
func (t *Throttle) AdmitsBatch(now time.Time) bool { return t.Loop.Reached(t.NextBatch, now) }

func (t *Throttle) book(events int, now time.Time) { t.NextBatch = t.Limit.Book(events, now) }

// BookBatch books the events of a batch, unless no broker gets them.
func (t *Throttle) BookBatch(b *state.Batch, now time.Time) {
	if b.Sink() == "" {
		t.book(len(b.Items), now)
	}
}

// AdmitKeyRead returns how many rows of held keys may be read now. Under a rate limit a
// backlog keeps the buffer full for a long time, so these reads take turns with fetches.
func (t *Throttle) AdmitKeyRead(roomForFetch bool) int {
	if t.Limit.Rate == 0 {
		return rowsPerRead
	}
	fetches := t.Metrics.Fetches.Load()
	if !roomForFetch && t.fetchesAtRead == fetches {
		return 0
	}
	t.fetchesAtRead = fetches
	return min(rowsPerRead, max(t.DB.Batch/2, 1))
}

const rowsPerRead = 2000
