package sqlops

import (
	"context"
	"database/sql"
	"strconv"

	"github.com/postrider/postrider/internal/dbapi"
)

// InboxEntries implements [dbapi.InboxReader], along the primary key.
func (db Database) InboxEntries(ctx context.Context, p dbapi.InboxPage) ([]dbapi.InboxEntry, error) {
	table, at := "{{inbox}}", "applied_at"
	if p.Dead {
		table, at = "{{inbox_dead}}", "died_at"
	}
	q, done, err := db.alongIndex(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	text := "SELECT identity, " + db.micros(at) + " FROM " + table + " WHERE consumer = $1 AND identity > $2 ORDER BY identity LIMIT " + strconv.Itoa(p.Limit)
	return collect(ctx, db, q, func(e *dbapi.InboxEntry) []any { return []any{&e.Identity, instant{&e.At}} }, text, p.Consumer, p.After)
}

// NextInboxConsumer implements [dbapi.InboxReader].
func (db Database) NextInboxConsumer(ctx context.Context, after string) (string, error) {
	var name sql.NullString
	err := db.on(db.DB).Row(ctx, "SELECT min(consumer) FROM {{inbox}} WHERE consumer > $1", after)(&name)
	return name.String, err
}
