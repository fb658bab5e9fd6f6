package sqlconsume

import (
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
)

// withdrawnRows bounds one statement.
const withdrawnRows = 500

// copyWithdrawn leaves out a row that is a dead letter already, as after a restore of the outbox.
// MySQL's INSERT IGNORE would also skip a row that a constraint refuses, which would then have no copy.
const copyWithdrawn = "INSERT INTO {{dead}} (" + copiedColumns + ", cause_class, cause) SELECT " + copiedColumns +
	", '" + operate.WithdrawnClass + "', $1::text FROM {{outbox}} o WHERE NOT EXISTS (" +
	"SELECT 1 FROM {{dead}} d WHERE d.id = o.id AND d.event_id = o.event_id AND d.generation = o.generation) AND "

// withdraw looks twice if a chosen row has gone in the meantime, because a relay may have replaced
// it by copies for its branches. Those are never replaced.
func (t *Table) withdraw(ctx context.Context, tx *sql.Tx, w *dbapi.Withdrawal) error {
	if w == nil {
		return nil
	}
	gone, err := t.withdrawListed(ctx, tx, w)
	if gone > 0 && err == nil {
		_, err = t.withdrawListed(ctx, tx, w)
	}
	return err
}

// withdrawListed scans the outbox, which max_backlog or max_stored bounds. It counts the chosen rows that it no longer found.
func (t *Table) withdrawListed(ctx context.Context, tx *sql.Tx, w *dbapi.Withdrawal) (gone int64, _ error) {
	var ids []int64
	var values []string
	header := t.dialect.Header.Of(w.Header)
	query := "SELECT id, " + header + t.render(" FROM {{outbox}} WHERE ") + header + t.render(" LIKE $1::text")
	var id int64
	var value string
	err := sqldialect.ForEachRow(ctx, tx, query, []any{w.Prefix + "%"}, []any{&id, &value}, func() {
		ids, values = append(ids, id), append(values, value)
	})
	if err != nil {
		return 0, err
	}
	chosen, err := w.Choose(ctx, values)
	if err != nil {
		return 0, err
	}
	numbers := make([]int64, len(chosen))
	for n, i := range chosen {
		numbers[n] = ids[i]
	}
	slices.Sort(numbers) // dead letters are listed in the order of their creation
	for some := range slices.Chunk(numbers, withdrawnRows) {
		keep := copyWithdrawn + among(some) + " ORDER BY id" + t.dialect.ForUpdate
		if _, err := tx.ExecContext(ctx, t.render(keep), dbapi.WithdrawnCause); err != nil {
			return 0, err
		}
		deleted, err := sqldialect.Affected(tx.ExecContext(ctx, t.render("DELETE FROM {{outbox}} WHERE ")+among(some)))
		if err != nil {
			return 0, err
		}
		gone += int64(len(some)) - deleted
	}
	return gone, nil
}

// removeCopies scans the dead letters in a query of its own, because MySQL would lock every row
// that a DELETE scans.
func (t *Table) removeCopies(ctx context.Context, tx *sql.Tx, c dbapi.Copies) error {
	if len(c.IDs) == 0 {
		return nil
	}
	list := make([]string, len(c.IDs))
	for i, id := range c.IDs {
		list[i] = "'" + id.String() + "'"
	}
	var numbers []int64
	from := t.render(" FROM {{dead}} WHERE cause_class = '"+operate.WithdrawnClass+"'") + " AND event_id IN (" + strings.Join(list, ", ") + ")"
	var number int64
	var topic, value string
	err := sqldialect.ForEachRow(ctx, tx, "SELECT id, topic, "+t.dialect.Header.Of(c.Header)+from, nil, []any{&number, &topic, &value}, func() {
		if slices.Contains(c.Values, value) && slices.Contains(c.Topics, topic) {
			numbers = append(numbers, number)
		}
	})
	if err != nil || len(numbers) == 0 {
		return err
	}
	_, err = tx.ExecContext(ctx, "DELETE"+from+" AND "+among(numbers))
	return err
}

// among returns the condition that a row has one of the numbers.
func among(numbers []int64) string {
	list := make([]string, len(numbers))
	for i, n := range numbers {
		list[i] = strconv.FormatInt(n, 10)
	}
	return "id IN (" + strings.Join(list, ", ") + ")"
}
