package storetest

import (
	"context"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// SQL works on the tables of an outbox with plain SQL, as an application and an
// operator do. DB may have other rights than the store.
type SQL struct {
	DB      *sql.DB
	Dialect outbox.Dialect
	Names   outbox.Names
}

// sql fills the names of the tables into a statement and spells it as the dialect
// does.
func (s SQL) sql(query string, args []any) (string, []any) {
	if s.Dialect == outbox.MySQL {
		query, args = sqldialect.MySQL.Bind(query, args)
	}
	return s.Names.Expand(s.Dialect, query), args
}

// Exec runs one statement, with the names of the tables in double braces.
func (s SQL) Exec(t testing.TB, query string, args ...any) {
	t.Helper()
	query, args = s.sql(query, args)
	if _, err := s.DB.ExecContext(t.Context(), query, args...); err != nil {
		t.Fatalf("%.200s: %v", query, err)
	}
}

// Count runs a query that returns a number.
func (s SQL) Count(t testing.TB, query string, args ...any) (n int) {
	t.Helper()
	query, args = s.sql(query, args)
	if err := s.DB.QueryRowContext(t.Context(), query, args...).Scan(&n); err != nil {
		t.Fatalf("%.200s: %v", query, err)
	}
	return n
}

// LockDead is [Caps].LockDead. It skips the test in SQLite, which has no table locks.
func (s SQL) LockDead(t testing.TB) (unlock func()) {
	t.Helper()
	lock, ok := map[outbox.Dialect]string{outbox.Postgres: "LOCK TABLE {{dead}}", outbox.MySQL: "LOCK TABLES {{dead}} WRITE"}[s.Dialect]
	if !ok {
		t.Skip("this database has no table locks")
	}
	tx, err := s.DB.BeginTx(t.Context(), nil)
	if err == nil {
		_, err = tx.ExecContext(t.Context(), s.Names.Expand(s.Dialect, lock))
	}
	if err != nil {
		t.Fatalf("lock the dead letters: %v", err)
	}
	return func() { // a second call fails, and does no harm
		if s.Dialect == outbox.MySQL {
			_, _ = tx.ExecContext(t.Context(), "UNLOCK TABLES")
		}
		_ = tx.Rollback()
	}
}

// LockRow is [Caps].LockRow. It skips the test in SQLite, which has no row locks.
func (s SQL) LockRow(t testing.TB, row storeapi.Row) (unlock func()) {
	t.Helper()
	if s.Dialect == outbox.SQLite {
		t.Skip("this database has no row locks")
	}
	tx, err := s.DB.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err == nil {
		_, err = tx.ExecContext(t.Context(), s.Names.Expand(s.Dialect, "UPDATE {{outbox}} SET type = 'edited' WHERE event_id = '"+row.EventID.String()+"'"))
	}
	if err != nil {
		t.Fatalf("lock a row: %v", err)
	}
	return func() { _ = tx.Rollback() } // a second call fails, and does no harm
}

// Begin is a Harness's Begin.
func (s SQL) Begin(t testing.TB) Tx {
	t.Helper()
	tx, err := s.DB.BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatalf("begin: %v", err)
	}
	t.Cleanup(func() { _ = tx.Rollback() }) // an error after Commit is no error
	if s.Dialect == outbox.Postgres {       // A store must cope with a late commit that keeps its low id.
		if _, err := tx.ExecContext(t.Context(), "SET CONSTRAINTS ALL IMMEDIATE"); err != nil {
			t.Fatalf("begin: %v", err)
		}
	}
	return &sqlTx{s, tx}
}

// Pause is a Harness's Pause.
func (s SQL) Pause(t testing.TB, c storeapi.Control) {
	t.Helper()
	s.Exec(t, `INSERT INTO {{control}} (kind, name, by, reason) VALUES ($1, $2, $3, $4)`, c.Kind, c.Name, c.By, c.Reason)
}

// RemovePause is [Caps].RemovePause.
func (s SQL) RemovePause(t testing.TB, kind, name string) {
	t.Helper()
	s.Exec(t, `DELETE FROM {{control}} WHERE kind = $1 AND name = $2`, kind, name)
}

// RefuseCopies is [Caps].RefuseCopies.
func (s SQL) RefuseCopies(t testing.TB) {
	t.Helper()
	const unique = `CREATE UNIQUE INDEX {{name:outbox_refusing}} ON %s (event_id) WHERE type = '` + RefusedType + `'`
	constraint := map[outbox.Dialect][2]string{
		outbox.Postgres: {fmt.Sprintf(unique, "{{outbox}}"), `DROP INDEX {{outbox_refusing}}`},
		outbox.SQLite:   {fmt.Sprintf(unique, "{{name:outbox}}"), `DROP INDEX {{outbox_refusing}}`},
		outbox.MySQL: { // it has no partial indexes
			`ALTER TABLE {{outbox}} ADD CONSTRAINT {{name:outbox_refusing}} CHECK (type <> '` + RefusedType + `' OR topic NOT LIKE '%b')`,
			`ALTER TABLE {{outbox}} DROP CONSTRAINT {{name:outbox_refusing}}`,
		},
	}[s.Dialect]
	s.Exec(t, constraint[0])
	t.Cleanup(func() {
		if _, err := s.DB.ExecContext(context.WithoutCancel(t.Context()), s.Names.Expand(s.Dialect, constraint[1])); err != nil {
			t.Errorf("%s: %v", constraint[1], err)
		}
	})
}

type sqlTx struct {
	SQL
	tx *sql.Tx
}

func (x *sqlTx) Commit(t testing.TB) {
	t.Helper()
	if err := x.tx.Commit(); err != nil {
		t.Fatalf("commit: %v", err)
	}
}

func (x *sqlTx) Rollback(t testing.TB) {
	t.Helper()
	if err := x.tx.Rollback(); err != nil {
		t.Fatalf("rollback: %v", err)
	}
}

func (x *sqlTx) Insert(t testing.TB, rows ...storeapi.Row) []storeapi.Row {
	t.Helper()
	insert := `INSERT INTO {{outbox}}
		(event_id, topic, key, type, schema_version, subject_version, payload, content_type, headers, available_at)
		VALUES (` + x.cast("$1", "uuid") + `, $2, $3, $4, $5, $6, $7, $8, ` + x.cast("$9", "jsonb") + `, $10)`
	insert, _ = x.sql(insert, make([]any, 10)) // The ten parameters are in order, so no dialect moves them.
	out := make([]storeapi.Row, len(rows))
	for i, r := range rows {
		if r.EventID == (outbox.ID{}) {
			r.EventID = outbox.NewID()
		}
		if r.ContentType == "" {
			r.ContentType = "application/json"
		}
		var headers any
		if r.Headers != nil {
			text, err := json.Marshal(r.Headers)
			if err != nil {
				t.Fatal(err)
			}
			headers = string(text)
		}
		id, err := x.insert(t, insert, r.EventID.String(), r.Topic, r.Key.Key, null(r.Type), null(r.SchemaVersion),
			null(r.SubjectVersion), r.Payload, r.ContentType, headers, x.time(r.Available))
		if err != nil {
			t.Fatalf("insert: %v", err)
		}
		r.ID = storeapi.IntID(id)
		out[i] = r
	}
	return out
}

// insert returns the id of the row. MySQL has no RETURNING.
func (x *sqlTx) insert(t testing.TB, query string, args ...any) (id int64, err error) {
	if x.Dialect != outbox.MySQL {
		err = x.tx.QueryRowContext(t.Context(), query+" RETURNING id", args...).Scan(&id)
		return id, err
	}
	result, err := x.tx.ExecContext(t.Context(), query, args...)
	if err != nil {
		return 0, err
	}
	return result.LastInsertId()
}

func (s SQL) cast(param, typ string) string {
	if s.Dialect != outbox.Postgres {
		return param
	}
	return param + "::" + typ
}

func (s SQL) time(at time.Time) any {
	switch {
	case at.IsZero():
		return nil
	case s.Dialect == outbox.SQLite:
		return at.UnixMilli()
	case s.Dialect == outbox.MySQL:
		return at.UTC().Format("2006-01-02 15:04:05.000000")
	}
	return at
}

func null[T comparable](v T) any {
	var zero T
	if v == zero {
		return nil
	}
	return v
}

// Look is a Harness's Look.
func (s SQL) Look(t testing.TB) (out Tables) {
	t.Helper()
	s.rows(t, "{{outbox}}", "coalesce(held, ''), ''", func(r storeapi.Row, a, _ string, retry time.Time) {
		out.Pending = append(out.Pending, Record{r, storeapi.Held(a), retry})
	})
	s.rows(t, "{{delivered}}", "'', ''", func(r storeapi.Row, _, _ string, _ time.Time) {
		out.Delivered = append(out.Delivered, r)
	})
	s.rows(t, "{{dead}}", "cause_class, cause", func(r storeapi.Row, a, b string, _ time.Time) {
		out.Dead = append(out.Dead, Dead{r, a, b})
	})
	query, _ := s.sql(`SELECT kind, name, by, reason FROM {{control}}`, nil)
	var err error
	out.Controls, err = sqldialect.Collect(t.Context(), s.DB, query, nil, func(scan func(...any) error) (c storeapi.Control, err error) {
		err = scan(&c.Kind, &c.Name, &c.By, &c.Reason)
		return c, err
	})
	if err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return out
}

func (s SQL) rows(t testing.TB, table, more string, add func(r storeapi.Row, a, b string, retry time.Time)) {
	t.Helper()
	event, headers, retry := "event_id", "headers", "CAST(retry_at AS text)"
	switch s.Dialect {
	case outbox.Postgres:
		event, headers, retry = "event_id::text", "headers::text", "(extract(epoch FROM retry_at) * 1000)::bigint::text"
	case outbox.MySQL:
		retry = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', retry_at) DIV 1000"
	}
	query, _ := s.sql(`SELECT id, `+event+`, generation, topic, key, coalesce(type, ''), payload, `+headers+`,
		attempts, coalesce(last_error, ''), `+retry+`, `+more+` FROM `+table+` ORDER BY id`, nil)
	rows, err := s.DB.QueryContext(t.Context(), query)
	if err != nil {
		t.Fatalf("%.200s: %v", query, err)
	}
	defer func() { _ = rows.Close() }() // rows.Err says what went wrong
	for rows.Next() {
		var r storeapi.Row
		var id int64
		var eventID, a, b string
		var head, retryAt sql.NullString
		if err := rows.Scan(&id, &eventID, &r.Generation, &r.Topic, &r.Key.Key, &r.Type, &r.Payload, &head,
			&r.Attempts, &r.LastError, &retryAt, &a, &b); err != nil {
			t.Fatalf("%.200s: %v", query, err)
		}
		r.ID = storeapi.IntID(id)
		raw, err := hex.DecodeString(strings.ReplaceAll(eventID, "-", ""))
		if err != nil || len(raw) != 16 {
			t.Fatalf("event id %q of table %s: no uuid", eventID, table)
		}
		copy(r.EventID[:], raw)
		if head.Valid {
			if err := json.Unmarshal([]byte(head.String), &r.Headers); err != nil {
				t.Fatalf("headers of table %s: %v", table, err)
			}
		}
		add(r, a, b, milli(retryAt))
	}
	if err := rows.Err(); err != nil {
		t.Fatalf("%.200s: %v", query, err)
	}
}

func milli(s sql.NullString) time.Time {
	var ms int64
	if !s.Valid || json.Unmarshal([]byte(s.String), &ms) != nil {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}
