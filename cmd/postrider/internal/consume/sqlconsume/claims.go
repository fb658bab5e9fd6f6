package sqlconsume

import (
	"context"
	"database/sql"
	"slices"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox/inbox"
)

// A batch first reads which of its ids the inbox has, and then inserts the others. That takes two
// statements however new messages and repeats are mixed. Package inbox would insert a mixed batch
// row by row, because it may not read.

// Claimed implements [dbapi.Intake]. It goes by the primary key.
func (t *Table) Claimed(ctx context.Context, consumer string, ids []string) (claimed []string, _ error) {
	query := t.render("SELECT identity FROM {{inbox}} WHERE consumer = $1::text AND identity IN (")
	rows := make([][]any, len(ids))
	for i, id := range ids {
		rows[i] = []any{id}
	}
	for _, some := range t.statements(rows) {
		args := append([]any{consumer}, slices.Concat(some...)...)
		found, err := sqldialect.Collect(ctx, t.db, query+t.dialect.ParamLists(1, len(some), "text")+")", args, sqldialect.Value[string])
		if err != nil {
			return nil, err
		}
		claimed = append(claimed, found...)
	}
	return claimed, nil
}

// unclaimed returns the index of the first message of each id that the inbox lacks.
func (t *Table) unclaimed(ctx context.Context, b dbapi.Batch) (fresh []int, _ error) {
	ids := make([]string, len(b.Messages))
	for i, m := range b.Messages {
		ids[i] = m.ID
	}
	if err := inbox.Check(b.Consumer, ids...); err != nil {
		return nil, err
	}
	claimed, err := t.Claimed(ctx, b.Consumer, ids)
	if err != nil {
		return nil, err
	}
	taken := make(map[string]bool, len(ids))
	for _, id := range claimed {
		taken[id] = true
	}
	for i, id := range ids {
		if !taken[id] {
			taken[id], fresh = true, append(fresh, i)
		}
	}
	return fresh, b.CheckNew(fresh)
}

// claim inserts the ids of some messages, in sorted order so that two batches do not deadlock. It waits
// for a transaction that has one of them, and returns [dbapi.ErrClaimed] if that commits.
func (t *Table) claim(ctx context.Context, tx *sql.Tx, b dbapi.Batch, indexes []int) error {
	ids := make([]string, len(indexes))
	for n, i := range indexes {
		ids[n] = b.Messages[i].ID
	}
	slices.Sort(ids)
	insert, isDuplicate := t.dialect.InsertIgnore, t.dialect.IsDuplicate
	if isDuplicate != nil {
		insert = "INSERT {}"
	}
	claims := make([][]any, len(ids))
	for i, id := range ids {
		claims[i] = []any{b.Consumer, id}
	}
	for _, some := range t.statements(claims) {
		args := slices.Concat(some...)
		rows, err := sqldialect.Affected(tx.ExecContext(ctx, insert.Of(t.render("INTO {{inbox}} (consumer, identity) VALUES ")+t.dialect.ParamLists(0, len(some), "text", "text")), args...))
		if err != nil && isDuplicate != nil && isDuplicate(err) {
			return dbapi.ErrClaimed
		} else if err != nil {
			return err
		}
		if rows < int64(len(some)) {
			return dbapi.ErrClaimed
		}
	}
	return nil
}
