package rebuilding

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// Conn runs a statement and commits it.
type Conn interface {
	Exec(ctx context.Context, text string, args ...any) (rows int64, err error)
	// Each reads the rows of a query. An application's driver need only read the first.
	Each(ctx context.Context, text string, args []any, read func(sqldialect.Scan) error) error
}

// sqlStore implements [Store]. Each statement goes by a primary key.
type sqlStore struct {
	conn    Conn
	dialect *sqldialect.Dialect
	names   outbox.Names
}

// NewSQLStore returns the store of an outbox.
func NewSQLStore(conn Conn, d *sqldialect.Dialect, names outbox.Names) Store {
	return sqlStore{conn, d, names}
}

func (s sqlStore) render(text string) string { return s.dialect.Static(s.names, text) }

func (s sqlStore) explain(err error) error {
	if err != nil && (sqldialect.IsMissing(err) || s.dialect.IsDenied(err)) {
		return fmt.Errorf("%w: %w", ErrNoAccess, err)
	}
	return err
}

func (s sqlStore) exec(ctx context.Context, text string, args ...any) (changed bool, _ error) {
	rows, err := s.conn.Exec(ctx, s.render(text), args...)
	return rows > 0, s.explain(err)
}

const recordColumns = "consumer, handler, branch, concurrency, started_at, phase, total, done, stuck, cause, holder, revision, signals"

func (r *Record) columns() []any {
	return []any{
		&r.Consumer, &r.Handler, &r.Branch, &r.Concurrency, &r.Started, (*string)(&r.Phase), &r.Total, &r.Done,
		&r.Stuck, &r.Cause, &r.Holder, &r.Revision, &r.Signals,
	}
}

func (s sqlStore) Record(ctx context.Context, consumer string) (r Record, _ error) {
	query := s.render("SELECT " + recordColumns + " FROM {{outbox_rebuild}} WHERE consumer = $1::text")
	err := s.conn.Each(ctx, query, []any{consumer}, func(scan sqldialect.Scan) error { return scan(r.columns()...) })
	return r, s.explain(err)
}

func (s sqlStore) Update(ctx context.Context, holder string, r Record) (bool, error) {
	return s.exec(ctx, `UPDATE {{outbox_rebuild}} SET revision = revision + 1, phase = $1::text, concurrency = $2::bigint, total = $3::bigint,
done = $4::bigint, stuck = $5::text, cause = CASE WHEN $6::text = 'holding' THEN cause ELSE $7::text END, holder = $8::text
WHERE consumer = $9::text AND (holder = $10::text OR revision = $11::bigint)`,
		string(r.Phase), r.Concurrency, r.Total, r.Done, r.Stuck, string(r.Phase), r.Cause, r.Holder, r.Consumer, holder, r.Revision)
}

func (s sqlStore) Object(ctx context.Context, r Record) error {
	_, err := s.exec(ctx, "UPDATE {{outbox_rebuild}} SET cause = $1::text WHERE consumer = $2::text AND started_at = $3::bigint AND phase = 'holding'",
		r.Cause, r.Consumer, r.Started)
	return err
}

func (s sqlStore) Delete(ctx context.Context, consumer, holder string) error {
	_, err := s.exec(ctx, "DELETE FROM {{outbox_rebuild}} WHERE consumer = $1::text AND holder = $2::text", consumer, holder)
	return err
}

func (s sqlStore) Signal(ctx context.Context, consumer string) error {
	_, err := s.exec(ctx, "UPDATE {{outbox_rebuild}} SET signals = signals + 1 WHERE consumer = $1::text", consumer)
	return err
}

// nextPlaces is the end of a query for the first rows of a consumer in a range of places.
const nextPlaces = " WHERE consumer = $1::text AND place > $2::bigint AND place <= $3::bigint ORDER BY place LIMIT "

// nearFirst reads the places that a full page would have, and looks further only if they are all empty. A
// rebuild fills its tables faster than their statistics follow, and PostgreSQL would then sort all
// remaining rows for each page.
func nearFirst[T any](after int64, limit int, readUpTo func(last int64) ([]T, error)) ([]T, error) {
	rows, err := readUpTo(after + int64(limit))
	if err != nil || len(rows) > 0 {
		return rows, err
	}
	return readUpTo(End)
}

func (s sqlStore) Next(ctx context.Context, consumer string, after int64, limit int) ([]Item, error) {
	query := s.render("SELECT place, envelope, payload FROM {{outbox_rebuild_item}}"+nextPlaces) + strconv.Itoa(limit)
	return nearFirst(after, limit, func(last int64) ([]Item, error) { return s.items(ctx, query, consumer, after, last) })
}

func (s sqlStore) items(ctx context.Context, query string, args ...any) (items []Item, _ error) {
	err := s.conn.Each(ctx, query, args, func(scan sqldialect.Scan) error {
		var place int64
		var envelope string
		var payload []byte
		if err := scan(&place, &envelope, &payload); err != nil {
			return err
		}
		item, err := OpenEnvelope(place, envelope, payload)
		items = append(items, item)
		return err
	})
	return items, s.explain(err)
}

func (s sqlStore) Remove(ctx context.Context, consumer string, from, to int64) error {
	_, err := s.exec(ctx, "DELETE FROM {{outbox_rebuild_item}} WHERE consumer = $1::text AND place >= $2::bigint AND place <= $3::bigint", consumer, from, to)
	return err
}

// sqlTables implements [Tables].
type sqlTables struct {
	sqlStore
	db *sql.DB
}

// NewSQLTables returns the tables of an outbox.
func NewSQLTables(db *sql.DB, d *sqldialect.Dialect, names outbox.Names) Tables {
	return sqlTables{sqlStore{pool{db}, d, names}, db}
}

type pool struct{ db *sql.DB }

func (p pool) Exec(ctx context.Context, text string, args ...any) (int64, error) {
	return sqldialect.Affected(p.db.ExecContext(ctx, text, args...))
}

func (p pool) Each(ctx context.Context, text string, args []any, read func(sqldialect.Scan) error) error {
	return sqldialect.Each(ctx, p.db, text, args, read)
}

func (t sqlTables) Create(ctx context.Context, r Record) (bool, error) {
	into := "INTO {{outbox_rebuild}} (" + recordColumns + ") VALUES ($1::text, $2::text, $3::text, $4::bigint, $5::bigint, $6::text, 0, 0, '', '', $7::text, $8::bigint, 0)"
	return t.exec(ctx, t.dialect.InsertIgnore.Of(into), r.Consumer, r.Handler, r.Branch, r.Concurrency, r.Started, string(r.Phase), r.Holder, r.Revision)
}

func (t sqlTables) Records(ctx context.Context) ([]Record, error) {
	query := t.render("SELECT " + recordColumns + " FROM {{outbox_rebuild}} ORDER BY consumer")
	all, err := sqldialect.Collect(ctx, t.db, query, nil, func(scan sqldialect.Scan) (r Record, err error) {
		err = scan(r.columns()...)
		return r, err
	})
	return all, t.explain(err)
}

func (t sqlTables) Add(ctx context.Context, consumer string, items []StoredItem) error {
	var args []any
	for _, it := range items {
		args = append(args, consumer, it.Place, it.Envelope, it.Payload)
	}
	values := t.dialect.ParamLists(0, len(items), "text", "bigint", "text", "bytea")
	_, err := t.conn.Exec(ctx, t.render("INSERT INTO {{outbox_rebuild_item}} (consumer, place, envelope, payload) VALUES ")+values, args...)
	return t.explain(err)
}

func (s sqlStore) RemoveForgotten(ctx context.Context, consumer string, from, to int64) error {
	_, err := s.exec(ctx, "DELETE FROM {{outbox_rebuild_inbox}} WHERE consumer = $1::text AND place >= $2::bigint AND place <= $3::bigint", consumer, from, to)
	return err
}

func (t sqlTables) AddForgotten(ctx context.Context, consumer string, rows []Forgotten) error {
	var args []any
	for _, f := range rows {
		args = append(args, consumer, f.Place, f.ID, f.At, f.Topic, f.Key, f.Version)
	}
	insert := t.render("INSERT INTO {{outbox_rebuild_inbox}} (consumer, place, identity, applied_at, topic, key, version) VALUES ")
	_, err := t.conn.Exec(ctx, insert+t.dialect.ParamLists(0, len(rows), "text", "bigint", "text", "bigint", "text", "text", "bigint"), args...)
	return t.explain(err)
}

func (t sqlTables) NextForgotten(ctx context.Context, consumer string, after int64) ([]Forgotten, error) {
	query := t.render("SELECT place, identity, applied_at, topic, key, version FROM {{outbox_rebuild_inbox}}"+nextPlaces) + strconv.Itoa(BatchItems)
	rows, err := nearFirst(after, BatchItems, func(last int64) ([]Forgotten, error) {
		return sqldialect.Collect(ctx, t.db, query, []any{consumer, after, last}, func(scan sqldialect.Scan) (f Forgotten, err error) {
			err = scan(&f.Place, &f.ID, &f.At, &f.Topic, &f.Key, &f.Version)
			return f, err
		})
	})
	return rows, t.explain(err)
}

func (t sqlTables) SaveLast(ctx context.Context, l Last) error {
	insert := t.render("INSERT INTO {{outbox_rebuild_last}} (consumer, handler, started_at, flags, given_up_at) VALUES ($1::text, $2::text, $3::bigint, $4::text, $5::bigint)")
	upsert := t.dialect.Upsert([]string{"consumer", "handler"}, []string{"started_at", "flags", "given_up_at"})
	_, err := t.conn.Exec(ctx, insert+upsert, l.Consumer, l.Handler, l.Started, l.Flags, l.GivenUp)
	return t.explain(err)
}

func (t sqlTables) Last(ctx context.Context) ([]Last, error) {
	query := t.render("SELECT consumer, handler, started_at, flags, given_up_at FROM {{outbox_rebuild_last}} ORDER BY consumer, handler")
	all, err := sqldialect.Collect(ctx, t.db, query, nil, func(scan sqldialect.Scan) (l Last, err error) {
		err = scan(&l.Consumer, &l.Handler, &l.Started, &l.Flags, &l.GivenUp)
		return l, err
	})
	return all, t.explain(err)
}
