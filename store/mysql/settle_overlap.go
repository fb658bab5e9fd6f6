package mysql

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// One connection uses one core of the server, which limits a drain. So two connections each move
// half of a large settlement. The halves are ranges of ids, which are cheaper to move than the
// scattered rows of some keys. The second connection is that of the reports, which is mostly idle,
// so a drain needs no higher connection limit.
//
// A key can have rows in both halves. The upper half therefore commits only after the lower one,
// and both get the same time of delivery. A crash leaves no row behind a settled one, and the
// history has a key's events in order.

const (
	// overlapRows is the size from which a settlement repays a second commit.
	overlapRows = 1000
	// overlapWait bounds how long the upper half keeps its locks for the lower one. The lower one
	// may be queued behind an ALTER TABLE that waits for those locks, and the server cannot see
	// that deadlock.
	overlapWait = 500 * time.Millisecond
)

// overlap settles what it can of a large batch, and returns the delivered rows that are left.
func (se *settler) overlap(ctx context.Context, c *conn, batch storeapi.Settlement, history bool) ([]storeapi.Ref, error) {
	if len(batch.Delivered) < overlapRows || len(batch.Dropped)+len(batch.Ignored)+len(batch.Marks)+len(batch.Dead) > 0 {
		return batch.Delivered, nil
	}
	rows := slices.Clone(batch.Delivered)
	slices.SortFunc(rows, func(a, b storeapi.Ref) int { return byID(&a, &b) })
	half := len(rows) / 2
	lower, lowerOK := planRanges(storeapi.Settlement{Delivered: rows[:half]})
	upper, upperOK := planRanges(storeapi.Settlement{Delivered: rows[half:]})
	if !lowerOK || !upperOK {
		return rows, nil
	}
	var at rawSQL
	if err := c.query(ctx, beginWrite+"SELECT CAST(UTC_TIMESTAMP(6) AS CHAR)"+commit, func(v row) error {
		at = rawSQL(bind("CAST(? AS DATETIME(6))", textValue(text(v[0]))))
		return nil
	}); err != nil {
		return rows, err
	}
	finishUpper := se.prepare(ctx, upper, history, at)
	settled, err := lower.runAt(ctx, c, &se.db.sql, history, at, commit)
	settled = settled && err == nil
	switch {
	case finishUpper(settled):
		return nil, nil
	case settled:
		return rows[half:], nil
	}
	return rows, err
}

// prepare starts to move rows on the second connection. finish commits or rolls back, and
// reports whether the rows are settled. It does not wait for a connection. Errors are not reported,
// because the caller then settles the rows itself, and meets any error that lasts.
func (se *settler) prepare(ctx context.Context, plan rangeSettlement, history bool, at rawSQL) (finish func(keep bool) bool) {
	var taken atomic.Bool
	decision, result := make(chan bool, 1), make(chan bool, 1)
	go func() {
		committed := false
		err := se.db.on(ctx, report, func(ctx context.Context, c *conn) error {
			if taken.Swap(true) {
				return nil
			}
			moved, err := plan.runAt(ctx, c, &se.db.sql, history, at, "")
			if err != nil {
				return err
			}
			select {
			case keep := <-decision:
				if committed = moved && keep; committed {
					return c.query(ctx, "COMMIT")
				}
			case <-time.After(overlapWait):
			}
			return c.query(ctx, "ROLLBACK")
		})
		result <- committed && err == nil
	}()
	return func(keep bool) bool {
		decision <- keep
		return taken.Swap(true) && <-result
	}
}
