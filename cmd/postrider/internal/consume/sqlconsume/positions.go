package sqlconsume

import (
	"context"
	"database/sql"

	"github.com/postrider/postrider/internal/inboxdb"
	"github.com/postrider/postrider/internal/sourcelog"
	"github.com/postrider/postrider/internal/sql/sqldialect"
)

// All statements go by the primary key.
const (
	selectPositions = "SELECT key, version FROM {{inbox_version}} WHERE consumer = $1::text AND topic = $2::text"
	countPosition   = "SELECT count(*) FROM {{inbox_version}} WHERE version = $1::bigint AND consumer = $2::text AND topic = $3::text AND key = $4::text"
)

// Positions implements [dbapi.Intake].
func (t *Table) Positions(ctx context.Context, consumer string) (map[string]int64, error) {
	all := map[string]int64{}
	return all, sqldialect.Each(ctx, t.db, t.render(selectPositions), []any{consumer, sourcelog.PositionTopic}, func(scan sqldialect.Scan) error {
		var name string
		var position int64
		err := scan(&name, &position)
		all[name] = position
		return err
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
