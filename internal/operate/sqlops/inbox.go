package sqlops

import (
	"context"
	"database/sql"
	"strconv"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// InboxEntries implements [dbapi.InboxReader], along the primary key.
func (db Database) InboxEntries(ctx context.Context, p dbapi.InboxPage) ([]dbapi.InboxEntry, error) {
	table, at := "{{inbox}}", "applied_at"
	if p.Dead {
		table, at = "{{inbox_dead}}", "died_at"
	}
	if p.After == "" {
		if err := db.checkVisible(ctx, table); err != nil {
			return nil, err
		}
	}
	q, done, err := db.alongIndex(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	text, args := inboxPageQuery("SELECT identity, "+db.micros(at)+" FROM "+table, p)
	return collect(ctx, db, q, func(e *dbapi.InboxEntry) []any { return []any{&e.Identity, instant{&e.At}} }, text, args...)
}

// inboxPageQuery does not order a list of identities. PostgreSQL before 17 would get that order
// by reading all entries of the consumer.
func inboxPageQuery(from string, p dbapi.InboxPage) (text string, args []any) {
	from += " WHERE consumer = $1 AND identity "
	if len(p.Among) == 0 {
		return from + "> $2 ORDER BY identity LIMIT " + strconv.Itoa(p.Limit), []any{p.Consumer, p.After}
	}
	args, places := []any{p.Consumer}, make([]string, len(p.Among))
	for i, identity := range p.Among {
		args = append(args, identity)
		places[i] = "$" + strconv.Itoa(len(args))
	}
	return from + "IN (" + strings.Join(places, ", ") + ")", args
}

// NextInboxConsumer implements [dbapi.InboxReader].
func (db Database) NextInboxConsumer(ctx context.Context, after string) (string, error) {
	if err := db.CheckInboxVisible(ctx); err != nil {
		return "", err
	}
	var name sql.NullString
	err := db.on(db.DB).Row(ctx, "SELECT min(consumer) FROM {{inbox}} WHERE consumer > $1", after)(&name)
	return name.String, err
}

// CheckInboxVisible returns an error if row-level security may hide entries from this user.
func (db Database) CheckInboxVisible(ctx context.Context) error {
	return db.checkVisible(ctx, "{{inbox}}")
}

// EraseInInbox implements [dbapi.InboxEraser]. Without such rows, it needs only SELECT.
func (db Database) EraseInInbox(ctx context.Context, s dbapi.InboxKeys) (rows int64, err error) {
	table := "{{inbox_version}}"
	if s.Dead {
		table = "{{inbox_dead}}"
	}
	from, args := " FROM "+table+" WHERE topic <> $1", []any{sourcelog.PositionTopic}
	for _, filter := range [][2]string{{"consumer", s.Consumer}, {"topic", s.Topic}} {
		if filter[1] != "" {
			args = append(args, filter[1])
			from += " AND " + filter[0] + " = $" + strconv.Itoa(len(args))
		}
	}
	var places []string
	for _, key := range s.Keys {
		args = append(args, key)
		places = append(places, "$"+strconv.Itoa(len(args)))
	}
	if len(places) > 0 {
		from += " AND " + db.sql().Quote("key") + " IN (" + strings.Join(places, ", ") + ")"
	}
	rows, err = db.visitInboxRows(ctx, from, args, s.Visit)
	if sqldialect.IsMissing(err) {
		return 0, nil
	}
	if err != nil && db.sql().IsDenied(err) {
		return 0, dbapi.ErrInboxClosed
	}
	if err == nil {
		err = db.checkVisible(ctx, table)
	}
	if err != nil || rows == 0 || s.DryRun {
		return rows, err
	}
	return db.exec(ctx, db.DB, "DELETE"+from, args...)
}

// visitInboxRows counts the rows. visit may be nil.
func (db Database) visitInboxRows(ctx context.Context, from string, args []any, visit func(topic, key string)) (rows int64, _ error) {
	if visit == nil {
		err := db.on(db.DB).Row(ctx, "SELECT count(*)"+from, args...)(&rows)
		return rows, err
	}
	type pair struct{ topic, key string }
	pairs, err := collect(ctx, db, db.DB, func(p *pair) []any { return []any{&p.topic, &p.key} }, "SELECT topic, "+db.sql().Quote("key")+from, args...)
	for _, p := range pairs {
		visit(p.topic, p.key)
	}
	return int64(len(pairs)), err
}
