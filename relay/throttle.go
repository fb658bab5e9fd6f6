package relay

import (
	"time"

	"github.com/postrider/postrider/relay/internal/admit"
)

// throttle owns one pump's place in the rate limit's schedule.
type throttle struct {
	*env
	limit         *admit.RateLimit
	nextBatch     time.Time
	fetchesAtRead int64 // the number of fetches when held keys were last read
}

// admitsBatch reports whether a batch may begin. If not, the loop wakes when it may.
func (t *throttle) admitsBatch(now time.Time) bool { return t.loop.reached(t.nextBatch, now) }

func (t *throttle) book(events int, now time.Time) { t.nextBatch = t.limit.Book(events, now) }

// bookBatch books the events of a batch, unless no broker gets them.
func (t *throttle) bookBatch(b *batch, now time.Time) {
	if b.sink() == "" {
		t.book(len(b.items), now)
	}
}

// admitKeyRead returns how many rows of held keys may be read now. Under a rate limit a
// backlog keeps the buffer full for a long time, so these reads take turns with fetches.
func (t *throttle) admitKeyRead(roomForFetch bool) int {
	if t.limit.Rate == 0 {
		return rowsPerRead
	}
	fetches := t.metrics.fetches.Load()
	if !roomForFetch && t.fetchesAtRead == fetches {
		return 0
	}
	t.fetchesAtRead = fetches
	return min(rowsPerRead, max(t.db.Batch/2, 1))
}
