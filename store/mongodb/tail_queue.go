package mongodb

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/rules"
)

// queue holds the rows of the tail that the relay has not taken. It is safe for concurrent use.
//
// Two cluster times say what it lacks. It has dropped changes up to gap, and fetches have covered
// those up to fetched.upTo. It keeps the rows that were committed after both, and returns them
// only while the gap is covered.
type queue struct {
	limit    int64 // of bytes
	freshFor time.Duration

	mu      sync.Mutex
	rows    []queued
	bytes   int64
	due     time.Time      // of the first scheduled event that the relay has not been told of
	latest  bson.Timestamp // of the last change
	gap     bson.Timestamp
	fetched coverage
}

type queued struct {
	storeapi.Row
	at    bson.Timestamp // of its commit
	after time.Time      // it was committed later than this
}

// coverage is what the fetches have seen.
type coverage struct {
	upTo    bson.Timestamp
	anyHeld bool
	paused  []storeapi.Control
}

// add takes a batch whose changes were committed after a time, and reports whether the relay has
// something to read. An incomplete batch is a backlog, which fetches read with fairness between topics.
func (q *queue) add(changes []change, complete bool, after time.Time) (news bool) {
	if len(changes) == 0 {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.latest = changes[len(changes)-1].at; !complete {
		q.dropUpTo(q.latest)
	}
	for _, c := range changes {
		if !c.at.After(q.gap) || !c.at.After(q.fetched.upTo) {
			continue
		}
		switch row, wait, ok := c.inserted(); {
		case c.kind == "delete":
			if n := len(q.rows); n > 0 && q.rows[n-1].at.Equal(c.at) {
				q.dropUpTo(c.at)
			}
		case !ok || q.bytes+rules.RowSize(&row) > q.limit:
			q.dropUpTo(c.at)
		case wait > 0:
			if due := time.Now().Add(min(wait, limits.LongestNext)); q.due.IsZero() || due.Before(q.due) {
				q.due = due
			}
		default:
			q.rows, q.bytes = append(q.rows, queued{row, c.at, after}), q.bytes+rules.RowSize(&row)
		}
	}
	return q.latest.After(q.fetched.upTo)
}

// dropUpTo opens a gap. No row may be later than its time.
func (q *queue) dropUpTo(at bson.Timestamp) {
	if q.rows, q.bytes = nil, 0; at.After(q.gap) {
		q.gap = at
	}
}

// abandon leaves all changes so far to a fetch, including the rows that take has returned.
func (q *queue) abandon() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropUpTo(q.latest)
}

func (q *queue) hasGap() bool { return q.fetched.upTo.Before(q.gap) }

// cover drops the rows that a fetch has seen.
func (q *queue) cover(c coverage) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if c.upTo.Before(q.fetched.upTo) {
		c.upTo = q.fetched.upTo
	}
	q.fetched = c
	q.rows = slices.DeleteFunc(q.rows, func(r queued) bool {
		if r.at.After(c.upTo) {
			return false
		}
		q.bytes -= rules.RowSize(&r.Row)
		return true
	})
}

// holds reports whether the queue has no gap, and all of these rows.
func (q *queue) holds(rows []storeapi.Row) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.sort()
	return !q.hasGap() && !slices.ContainsFunc(rows, func(r storeapi.Row) bool {
		_, found := slices.BinarySearchFunc(q.rows, r.ID.Lo, func(r queued, id uint64) int { return cmp.Compare(r.ID.Lo, id) })
		return !found
	})
}

// sort gives the rows the order of a fetch. That of the commits differs for an import.
func (q *queue) sort() {
	slices.SortFunc(q.rows, func(a, b queued) int { return cmp.Compare(a.ID.Lo, b.ID.Lo) })
}

// take removes the first rows, and returns them with what the last fetch has seen.
func (q *queue) take(rows int, bytes int64) (out storeapi.Tailed, last coverage) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if stale := time.Now().Add(-q.freshFor); slices.ContainsFunc(q.rows, func(r queued) bool { return r.after.Before(stale) }) {
		q.dropUpTo(q.latest)
	}
	if q.hasGap() {
		return storeapi.Tailed{Gap: true}, q.fetched
	}
	if !q.due.IsZero() {
		out.Next, q.due = max(time.Until(q.due), 1), time.Time{}
	}
	q.sort()
	budget := rules.Budget{Left: cmp.Or(bytes, math.MaxInt64)}
	for i := range q.rows[:min(len(q.rows), max(rows, 1))] {
		size := rules.RowSize(&q.rows[i].Row)
		if !budget.Take(size) {
			break
		}
		out.Rows, q.bytes = append(out.Rows, q.rows[i].Row), q.bytes-size
	}
	q.rows = slices.Delete(q.rows, 0, len(out.Rows))
	out.More = len(q.rows) > 0
	return out, q.fetched
}
