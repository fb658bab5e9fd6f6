package sqlconsume

import (
	"context"
	"database/sql"

	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/sql/sqldialect"
)

// All statements go by the primary key.
const (
	selectPositions = "SELECT key, version FROM {{inbox_version}} WHERE consumer = $1::text AND topic = $2::text"
	countPosition   = "SELECT count(*) FROM {{inbox_version}} WHERE version = $1::bigint AND consumer = $2::text AND topic = $3::text AND key = $4::text"
	insertPosition  = "INTO {{inbox_version}} (version, consumer, topic, key) VALUES ($1::bigint, $2::text, $3::text, $4::text)"
	updatePosition  = "UPDATE {{inbox_version}} SET version = $1::bigint WHERE consumer = $2::text AND topic = $3::text AND key = $4::text AND version = $5::bigint"
)

// Positions implements [dbapi.Intake].
func (t *Table) Positions(ctx context.Context, consumer string) (map[string]int64, error) {
	all := map[string]int64{}
	return all, sqldialect.Each(ctx, t.db, t.render(selectPositions), []any{consumer, dbapi.PositionTopic}, func(scan sqldialect.Scan) error {
		var name string
		var position int64
		err := scan(&name, &position)
		all[name] = position
		return err
	})
}

func (t *Table) move(ctx context.Context, tx *sql.Tx, consumer string, m dbapi.Move) (err error) {
	args := []any{m.To, consumer, dbapi.PositionTopic, m.Name}
	var rows int64
	switch m.From {
	case m.To: // some databases do not count a row that an update leaves as it is
		err = tx.QueryRowContext(ctx, t.render(countPosition), args...).Scan(&rows)
	case dbapi.Absent:
		rows, err = affected(tx.ExecContext(ctx, t.render(t.dialect.InsertIgnore.Of(insertPosition)), args...))
	default:
		rows, err = affected(tx.ExecContext(ctx, t.render(updatePosition), append(args, m.From)...))
	}
	if err == nil && rows == 0 {
		return dbapi.ErrMoved
	}
	return err
}

func affected(result sql.Result, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}
