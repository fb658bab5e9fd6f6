package e2e

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/mysql"
	"github.com/postrider/postrider/store/postgres"
)

// migration is the SQL that makes the tables.
func migration(t *testing.T, d outbox.Dialect) string {
	t.Helper()
	var script strings.Builder
	testutil.Must(t, outbox.Print(&script, outbox.FormatSQL, d, outbox.Names{}, outbox.MigrationOptions{}))
	return script.String()
}

// inPostgres is an outbox in PostgreSQL.
type inPostgres struct{ url string }

func newPostgres(t *testing.T) inPostgres {
	t.Helper()
	pg := testenv.Postgres(t)
	url := pg.Database(t)
	pg.Exec(t, url, migration(t, outbox.Postgres))
	return inPostgres{url}
}

func (p inPostgres) store(t *testing.T) relay.Store {
	t.Helper()
	store, err := postgres.New(postgres.Config{URL: p.url})
	testutil.Must(t, err)
	return store
}

func (p inPostgres) write(t *testing.T, n int, rest <-chan struct{}) map[string]fact {
	conns := make([]*pgx.Conn, writers)
	for i := range conns {
		conn, err := pgx.Connect(t.Context(), p.url)
		if err != nil {
			t.Error(err)
			return nil
		}
		defer conn.Close(context.WithoutCancel(t.Context()))
		conns[i] = conn
	}
	return write(t, outbox.Postgres, n, rest, func(ctx context.Context, n int) (transaction, error) {
		tx, err := conns[n].Begin(ctx)
		if err != nil {
			return transaction{}, err
		}
		return transaction{outbox.Pgx(tx), func() error { return tx.Commit(ctx) }, func() error { return tx.Rollback(ctx) }}, nil
	})
}

// inMariaDB is an outbox in MariaDB.
type inMariaDB struct {
	url string
	db  *sql.DB
}

func newMariaDB(t *testing.T, server *testenv.MySQLServer) inMariaDB {
	t.Helper()
	url := server.Database(t)
	cfg, err := mysql.ParseURL(url)
	testutil.Must(t, err)
	cfg.MultiStatements = true
	db, err := sql.Open("mysql", cfg.FormatDSN())
	testutil.Must(t, err)
	t.Cleanup(func() { db.Close() })
	if _, err := db.ExecContext(t.Context(), migration(t, outbox.MySQL)); err != nil {
		t.Fatal(err)
	}
	return inMariaDB{url, db}
}

func (m inMariaDB) store(t *testing.T) relay.Store {
	t.Helper()
	store, err := mysql.New(mysql.Config{URL: m.url})
	testutil.Must(t, err)
	return store
}

func (m inMariaDB) write(t *testing.T, n int, rest <-chan struct{}) map[string]fact {
	return write(t, outbox.MySQL, n, rest, func(ctx context.Context, _ int) (transaction, error) {
		tx, err := m.db.BeginTx(ctx, nil)
		if err != nil {
			return transaction{}, err
		}
		return transaction{tx, tx.Commit, tx.Rollback}, nil
	})
}

// fact is a committed event.
type fact struct {
	key     string
	version int
}

const writers = 4

// transaction is a writer's, with what ends it.
type transaction struct {
	outbox.Tx
	commit, rollback func() error
}

// write commits all events from several connections, each with keys of its own
// and ten events a transaction. Every tenth transaction is rolled back. begin starts a
// transaction on writer n's connection.
func write(t *testing.T, d outbox.Dialect, events int, rest <-chan struct{}, begin func(ctx context.Context, n int) (transaction, error)) map[string]fact {
	facts := map[string]fact{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for n := range writers {
		all.Go(func() {
			own, err := writeOwn(t.Context(), d, begin, n, events/writers, rest)
			if err != nil {
				t.Errorf("writer %d: %v", n, err)
			}
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(facts, own)
		})
	}
	all.Wait()
	return facts
}

func writeOwn(ctx context.Context, d outbox.Dialect, begin func(context.Context, int) (transaction, error), n, events int, rest <-chan struct{}) (map[string]fact, error) {
	w, err := outbox.NewWriter(d, outbox.Config{})
	if err != nil {
		return nil, err
	}
	facts, versions := map[string]fact{}, map[string]int{}
	for round := 0; len(facts) < events; round++ {
		if len(facts) >= events*9/10 {
			select {
			case <-rest:
			case <-ctx.Done():
			}
		}
		made := make([]outbox.Event, 10)
		next := map[string]int{}
		for i := range made {
			key := fmt.Sprintf("key-%d-%d", n, (round*len(made)+i)%(keys/writers))
			next[key] = versions[key] + 1
			made[i] = outbox.Event{ID: outbox.NewID(), Topic: topic, Key: key, Type: "order.changed", Payload: []byte(strconv.Itoa(next[key]))}
		}
		tx, err := begin(ctx, n)
		if err != nil {
			return facts, err
		}
		if err := w.Write(ctx, tx, made...); err != nil {
			return facts, err
		}
		if round%10 == 9 {
			if err := tx.rollback(); err != nil {
				return facts, err
			}
			continue
		}
		if err := tx.commit(); err != nil {
			return facts, err
		}
		for _, e := range made {
			facts[e.ID.String()] = fact{e.Key, next[e.Key]}
		}
		maps.Copy(versions, next)
	}
	return facts, nil
}
