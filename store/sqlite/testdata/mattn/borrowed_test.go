// Package mattn tests the store in a program that uses github.com/mattn/go-sqlite3. TestMattn
// of store/sqlite runs it.
package mattn

import (
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	_ "github.com/mattn/go-sqlite3"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/store/sqlite"
)

const (
	patience = 3 * time.Minute
	patient  = "?_busy_timeout=180000&_txlock=immediate"
)

var must = testutil.Must

func connect(t testing.TB, driver, source string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, source)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

func exec(t testing.TB, db *sql.DB, query string) {
	t.Helper()
	_, err := db.Exec(query)
	must(t, err)
}

func value(t testing.TB, db *sql.DB, query string) (v string) {
	t.Helper()
	must(t, db.QueryRow(query).Scan(&v))
	return v
}

// newFile makes a file with the tables and leaves it closed.
func newFile(t testing.TB) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "app.db")
	var script bytes.Buffer
	must(t, outbox.Print(&script, outbox.FormatSQL, outbox.SQLite, outbox.Names{}, outbox.MigrationOptions{}))
	db := connect(t, "sqlite3", name+"?_sync=OFF")
	exec(t, db, script.String()+"; CREATE TABLE orders (n INTEGER PRIMARY KEY)")
	must(t, db.Close())
	return name
}

func newStore(t testing.TB, cfg sqlite.Config) *sqlite.Store {
	t.Helper()
	s, err := sqlite.New(cfg)
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func openStore(t testing.TB, cfg sqlite.Config) *sqlite.Store {
	t.Helper()
	s := newStore(t, cfg)
	_, err := s.Open(t.Context())
	must(t, err)
	return s
}

// Each store has a pool of one connection with the driver's default settings.
func TestSuite(t *testing.T) {
	t.Parallel()
	storetest.Run(t, func(t *testing.T) storetest.Harness {
		name := newFile(t)
		tables := storetest.SQL{DB: connect(t, "sqlite3", name+patient+"&_journal_mode=WAL"), Dialect: outbox.SQLite}
		open := func(cfg sqlite.Config) func(testing.TB) storeapi.Store {
			return func(t testing.TB) storeapi.Store {
				cfg := cfg
				cfg.DB, cfg.BusyTimeout = connect(t, "sqlite3", name), patience
				cfg.DB.SetMaxOpenConns(1)
				if cfg.PublishTimeout == 0 {
					cfg.PublishTimeout = patience
				}
				return openStore(t, cfg)
			}
		}
		return storetest.Harness{
			Connect: open(sqlite.Config{}), Begin: tables.Begin, Look: tables.Look, Pause: tables.Pause,
			Caps: storetest.Caps{
				AnyKey:         true,
				Resolve:        `SELECT id, payload FROM outbox WHERE id IN (SELECT value FROM json_each(?))`,
				ShortRetention: open(sqlite.Config{Retention: time.Second, DeadRetention: time.Second}),
				ShortClaim:     open(sqlite.Config{PublishTimeout: time.Second}),
				NoRetention:    open(sqlite.Config{Retention: sqlite.NoRetention}),
			},
		}
	})
}

func TestEmbeddedRelayKeepsEveryCommit(t *testing.T) {
	t.Parallel()
	const commits = 1000
	for _, conns := range []int{1, 8} {
		db := connect(t, "sqlite3", newFile(t)+patient)
		db.SetMaxOpenConns(conns)
		broker := memory.NewBroker(memory.ServerConfig{})
		r, err := relay.New(relay.Config{
			Databases: []relay.Database{{Name: "db", Store: openStore(t, sqlite.Config{DB: db})}},
			Brokers:   map[string]relay.Broker{"default": broker}, Routes: []relay.Route{{Topic: "*"}},
			Lease: time.Minute, DrainTimeout: patience,
		})
		must(t, err)
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- r.Run(ctx) }()
		w, err := outbox.NewWriter(outbox.SQLite, outbox.Config{})
		must(t, err)
		for n := range commits {
			tx, err := db.Begin()
			must(t, err)
			_, err = tx.Exec("INSERT INTO orders VALUES (?)", n)
			must(t, err)
			must(t, w.Write(ctx, tx, outbox.Event{Topic: "orders", Key: "k", Payload: fmt.Append(nil, n)}))
			must(t, tx.Commit())
		}
		for deadline := time.Now().Add(patience); len(broker.Log()) < commits && time.Now().Before(deadline); {
			time.Sleep(5 * time.Millisecond)
		}
		stop()
		must(t, <-ended)
		got := fmt.Sprintf("%d %s %s", len(broker.Log()), value(t, db, "SELECT count(*) FROM orders"), value(t, db, "PRAGMA integrity_check"))
		if got != "1000 1000 ok" {
			t.Errorf("%d connections: events, orders and integrity are %s", conns, got)
		}
	}
}

func TestConnectionIsReturnedUnchanged(t *testing.T) {
	t.Parallel()
	db := connect(t, "sqlite3", newFile(t)+"?_busy_timeout=7&_sync=NORMAL")
	db.SetMaxOpenConns(1)
	exec(t, db, "CREATE TEMP TABLE this_connection (n)")
	exec(t, db, "INSERT INTO outbox (topic) VALUES ('t')")
	s := openStore(t, sqlite.Config{DB: db, DurableSettle: true})
	fetched, err := s.Fetch(t.Context(), storeapi.FetchQuery{Rows: 1})
	must(t, err)
	_, err = s.Settle(t.Context(), storeapi.Settlement{Delivered: []storeapi.Ref{fetched.Rows[0].Ref}})
	must(t, err)
	_, err = s.Resolve(t.Context(), "INSERT INTO orders VALUES (length(?)) RETURNING n, 'x'", nil, func(storeapi.RowID, []byte) error { return nil })
	if !strings.Contains(relay.HintOf(err), "may only read") {
		t.Errorf("a query that writes: %v", err)
	}
	must(t, s.Close())
	for pragma, want := range map[string]string{"busy_timeout": "7", "synchronous": "1", "query_only": "0", "journal_mode": "wal"} {
		if got := value(t, db, "PRAGMA "+pragma); got != want {
			t.Errorf("%s is %s, want %s", pragma, got, want)
		}
	}
	exec(t, db, "BEGIN; INSERT INTO this_connection VALUES (1); COMMIT")
}

func TestBadConfigurationIsRefused(t *testing.T) {
	t.Parallel()
	db := connect(t, "sqlite3", ":memory:")
	if _, err := sqlite.New(sqlite.Config{DB: db, URL: "sqlite:app.db"}); !relay.IsMisconfigured(err) {
		t.Errorf("URL and DB: %v", err)
	}
	if _, err := newStore(t, sqlite.Config{DB: db}).Open(t.Context()); !relay.IsMisconfigured(err) || !strings.Contains(err.Error(), "in memory") {
		t.Errorf("a database in memory: %v", err)
	}
}
