package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// patience is how long a test's own connections wait for the file's write lock:
// SQLite has no queue for it, and on a busy machine the same ones may lose again
// and again.
const patience = 3 * time.Minute

func TestMain(m *testing.M) {
	if producing() {
		produce()
		return
	}
	os.Exit(leaktest.Run(m))
}

var must = testutil.Must

// newFile makes a database file with the tables and returns its name and a
// connection as an application has one.
func newFile(t testing.TB, pragmas ...string) (string, *sql.DB) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "app 100%?.db")
	if len(pragmas) > 0 { // they count only before the file's first write
		first, err := sql.Open("sqlite", "file:"+(&url.URL{Path: name}).EscapedPath())
		must(t, err)
		mustExec(t, first, strings.Join(pragmas, ";")+"; CREATE TABLE first (n)")
		must(t, first.Close())
	}
	db := application(t, name)
	script, err := migrationScript()
	must(t, err)
	mustExec(t, db, script)
	return name, db
}

// migrationScript is printed once, because that takes as long as running it.
var migrationScript = sync.OnceValues(func() (string, error) {
	var script strings.Builder
	err := outbox.Print(&script, outbox.FormatSQL, outbox.SQLite, outbox.Names{}, outbox.MigrationOptions{})
	return script.String(), err
})

// application opens a file as another program would: with settings of its own.
func application(t testing.TB, name string) *sql.DB {
	t.Helper()
	source := dataSource(name, patience, false)
	db, err := sql.Open("sqlite", strings.Replace(source, "mode=rw", "mode=rwc", 1))
	must(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func newStore(t testing.TB, change ...func(*Config)) (*Store, *sql.DB) {
	t.Helper()
	name, db := newFile(t)
	return openStore(t, name, change...), db
}

func openStore(t testing.TB, name string, change ...func(*Config)) *Store {
	t.Helper()
	cfg := Config{URL: "sqlite:" + name, BusyTimeout: patience, PublishTimeout: patience}
	for _, c := range change {
		c(&cfg)
	}
	s, err := New(cfg)
	must(t, err)
	t.Cleanup(func() {
		if err := errors.Join(s.Close(), s.Close()); err != nil {
			t.Error(err)
		}
	})
	if _, err := s.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

func mustExec(t testing.TB, db interface {
	ExecContext(context.Context, string, ...any) (sql.Result, error)
}, query string, args ...any,
) {
	t.Helper()
	if _, err := db.ExecContext(t.Context(), query, args...); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
}

func insert(t testing.TB, db *sql.DB, topic, key string, payloads ...string) {
	t.Helper()
	for _, p := range payloads {
		mustExec(t, db, `INSERT INTO outbox (topic, key, payload) VALUES (?, ?, ?)`, topic, key, []byte(p))
	}
}

func count(t testing.TB, db *sql.DB, query string, args ...any) (n int) {
	t.Helper()
	if err := db.QueryRowContext(t.Context(), query, args...).Scan(&n); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return n
}

func fetch(t testing.TB, s *Store, q storeapi.FetchQuery) storeapi.Fetched {
	t.Helper()
	if q.Rows == 0 {
		q.Rows = 1000
	}
	f, err := s.Fetch(t.Context(), q)
	must(t, err)
	return f
}

func settle(t testing.TB, s *Store, st storeapi.Settlement) storeapi.Settled {
	t.Helper()
	out, err := s.Settle(t.Context(), st)
	must(t, err)
	return out
}

func payloads(rows []storeapi.Row) (out []string) {
	for _, r := range rows {
		out = append(out, string(r.Payload))
	}
	return out
}

func refs(rows []storeapi.Row) (out []storeapi.Ref) {
	for _, r := range rows {
		out = append(out, r.Ref)
	}
	return out
}

func ids(rows []storeapi.Row) (out []storeapi.RowID) {
	for _, r := range rows {
		out = append(out, r.ID)
	}
	return out
}

func equal[T comparable](t testing.TB, what string, got, want []T) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}
