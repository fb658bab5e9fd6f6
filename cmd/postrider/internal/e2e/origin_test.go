package e2e

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/mysql"
	"github.com/postrider/postrider/store/postgres"
)

// migration is the SQL that makes the tables.
func migration(t *testing.T, d outbox.Dialect) string {
	t.Helper()
	var script strings.Builder
	must(t, outbox.Print(&script, outbox.FormatSQL, d, outbox.Names{}, outbox.MigrationOptions{}))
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
	must(t, err)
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
	must(t, err)
	cfg.MultiStatements = true
	db, err := sql.Open("mysql", cfg.FormatDSN())
	must(t, err)
	t.Cleanup(func() { db.Close() })
	if _, err := db.ExecContext(t.Context(), migration(t, outbox.MySQL)); err != nil {
		t.Fatal(err)
	}
	return inMariaDB{url, db}
}

func (m inMariaDB) store(t *testing.T) relay.Store {
	t.Helper()
	store, err := mysql.New(mysql.Config{URL: m.url})
	must(t, err)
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
