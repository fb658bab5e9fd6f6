package sqlconsume

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// All statements go by the primary key.
const (
	selectPositions = "SELECT key, version FROM {{inbox_version}} WHERE consumer = $1::text AND topic = $2::text"
	countPosition   = "SELECT count(*) FROM {{inbox_version}} WHERE version = $1::bigint AND consumer = $2::text AND topic = $3::text AND key = $4::text"
)

// Positions implements [dbapi.Intake].
func (t *Table) Positions(ctx context.Context, consumer string) (map[string]int64, error) {
	all := map[string]int64{}
	var name string
	var position int64
	return all, sqldialect.ForEachRow(ctx, t.db, t.render(selectPositions), []any{consumer, sourcelog.PositionTopic}, []any{&name, &position}, func() {
		all[name] = position
	})
}

func (t *Table) move(ctx context.Context, tx *sql.Tx, consumer string, m sourcelog.Move) error {
	if m.From != m.To {
		return inboxdb.MoveInSQL(ctx, tx, t.dialect, t.names, consumer, m)
	}
	var rows int64
	err := tx.QueryRowContext(ctx, t.render(countPosition), m.To, consumer, sourcelog.PositionTopic, m.Name).Scan(&rows)
	if err == nil && rows == 0 {
		return sourcelog.ErrMoved
	}
	return err
}

// moveAll makes the usual moves, which advance different partitions, with one statement.
func (t *Table) moveAll(ctx context.Context, tx *sql.Tx, consumer string, moves []sourcelog.Move) error {
	usual := len(moves) > 1
	for i, m := range moves {
		usual = usual && m.From != sourcelog.Absent && m.From != m.To && (i == 0 || moves[i-1].Name < m.Name)
	}
	if usual {
		return t.moveTogether(ctx, tx, consumer, moves)
	}
	for _, m := range moves {
		if err := t.move(ctx, tx, consumer, m); err != nil {
			return err
		}
	}
	return nil
}

func (t *Table) moveTogether(ctx context.Context, tx *sql.Tx, consumer string, moves []sourcelog.Move) error {
	var args []any
	param := func(value any, typ string) string {
		args = append(args, value)
		return fmt.Sprintf("$%d::%s", len(args), typ)
	}
	byName := func(value func(sourcelog.Move) int64) string {
		var cases strings.Builder
		for _, m := range moves {
			fmt.Fprintf(&cases, " WHEN %s THEN %d", param(m.Name, "text"), value(m))
		}
		return "CASE key" + cases.String() + " END"
	}
	text := "UPDATE {{inbox_version}} SET version = " + byName(func(m sourcelog.Move) int64 { return m.To })
	text += " WHERE consumer = " + param(consumer, "text") + " AND topic = " + param(sourcelog.PositionTopic, "text")
	names := make([]string, len(moves))
	for i, m := range moves {
		names[i] = param(m.Name, "text")
	}
	text += " AND key IN (" + strings.Join(names, ", ") + ") AND version = " + byName(func(m sourcelog.Move) int64 { return m.From })
	rows, err := sqldialect.Affected(tx.ExecContext(ctx, t.render(text), args...))
	if err == nil && rows < int64(len(moves)) {
		return sourcelog.ErrMoved
	}
	return err
}
