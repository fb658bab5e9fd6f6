package adopted

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/sqldialect"
)

// The indexes of their table are not ours to know, so the way to its rows is left to the
// planner. PostgreSQL's goes wrong in three ways when there is a backlog, which is when
// it matters:
//
//   - It takes a condition that it has no statistics of to be true of one row in 200. Ours
//     are true of nearly all. It expects no LIMIT to be reached then, and reads and sorts the
//     whole backlog for each fetch. See mostly.
//   - Where the statistics are from before the backlog it expects one row, and sorts as
//     well, if the index has the time and lacks the id. See followIndex.
//   - It compiles a query that it expects to be costly, each time anew: most of a second,
//     also when the backlog is long gone. See ask.

// mostly spells a condition so that the planner expects it to hold.
func mostly(condition string) string { return "CASE WHEN " + condition + " THEN 1 ELSE 0 END <> 0" }

// followIndex makes a transaction read rows in the order of an index. It does not where
// that might be an index which has the sent rows too.
func (sh *shape) followIndex(ctx context.Context, tx querier) error {
	m, order := sh.s.cfg.Mapping, sh.orderColumn()
	indexes := sh.t.predicates[order]
	hasSent := func(condition string) bool {
		if m.Status.Column != "" && strings.Contains(condition, m.Status.Column) {
			return false
		}
		return condition == "" || !strings.Contains(condition, m.Sent.Column) || m.Sent.As == SentStatus || m.Sent.As == SentCursor
	}
	// An index on the status and the order has the rows of one status in order.
	byStatus := len(m.Status.Pending) == 1 && !m.Status.TakeOver && slices.ContainsFunc(sh.t.heads, func(head []string) bool {
		return slices.Equal(head, []string{m.Status.Column, order})
	})
	// A read-only table has no marks, so any index of the order serves, as that of the entries does.
	readOnly := sh.cursor != nil && slices.Contains(sh.t.predicates[sh.cursor.at.column.name], "")
	if !readOnly && (order == "" || len(indexes) == 0 && !byStatus || slices.ContainsFunc(indexes, hasSent)) {
		return nil
	}
	_, err := tx.ExecContext(ctx, "SET LOCAL enable_sort = off")
	return err
}

// ask runs queries that need no common snapshot. On PostgreSQL they have a transaction
// all the same: through a pooler a setting can be had in no other way.
func (s *Store) ask(ctx context.Context, f func(db querier) error) error {
	if s.d.beginReading() == nil {
		return f(s.cfg.DB)
	}
	return s.transact(ctx, sql.TxOptions{Isolation: s.d.WriteIsolation}, s.d.beginReading(), func(tx *sql.Tx) error { return f(tx) })
}

// lookUp is [sqldialect.Collect] through ask.
func lookUp[T any](ctx context.Context, s *Store, text string, args []any, read func(scan func(...any) error) (T, error)) (all []T, err error) {
	err = s.ask(ctx, func(db querier) error {
		all, err = sqldialect.Collect(ctx, db, text, args, read)
		return err
	})
	return all, err
}
