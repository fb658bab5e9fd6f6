//go:build unix

package postrider_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/database/mongodb"
	"github.com/postrider/postrider/database/mysql"
	"github.com/postrider/postrider/database/postgres"
	"github.com/postrider/postrider/database/sqlite"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	mysqlstore "github.com/postrider/postrider/store/mysql"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// app is an application with a pool of transactions of type T.
type app[T any] struct {
	database postrider.Database[T]
	// begin returns a transaction and the function that commits it or rolls it back.
	begin func() (tx T, end func(commit bool))
	exec  func(ctx context.Context, tx T, query string) error
	count func(query string) int
}

func pgxApp(t *testing.T, cfg *pgxpool.Config) app[pgx.Tx] {
	pool, err := pgxpool.NewWithConfig(t.Context(), cfg)
	testutil.Must(t, err)
	t.Cleanup(pool.Close)
	return app[pgx.Tx]{
		database: postgres.Pool(pool),
		begin: func() (pgx.Tx, func(bool)) {
			tx, err := pool.Begin(patient(t))
			testutil.Must(t, err)
			t.Cleanup(func() { tx.Rollback(context.Background()) })
			return tx, func(commit bool) {
				if commit {
					testutil.Must(t, tx.Commit(t.Context()))
				} else {
					testutil.Must(t, tx.Rollback(t.Context()))
				}
			}
		},
		exec: func(ctx context.Context, tx pgx.Tx, query string) error {
			_, err := tx.Exec(ctx, query)
			return err
		},
		count: func(query string) (n int) {
			testutil.Must(t, pool.QueryRow(patient(t), query).Scan(&n))
			return n
		},
	}
}

func poolConfig(t *testing.T, url string, conns int32) *pgxpool.Config {
	cfg, err := pgxpool.ParseConfig(url)
	testutil.Must(t, err)
	cfg.MaxConns = conns
	return cfg
}

// sqlApp has a pool of one connection.
func sqlApp(t *testing.T, driver, dsn string, database func(*sql.DB) postrider.Database[*sql.Tx]) app[*sql.Tx] {
	db, err := sql.Open(driver, dsn)
	testutil.Must(t, err)
	db.SetMaxOpenConns(1)
	t.Cleanup(func() {
		if stats := db.Stats(); stats.MaxOpenConnections != 1 || !t.Failed() && stats.InUse != 0 {
			t.Errorf("the pool was left changed: %+v", stats)
		}
		testutil.Must(t, db.Close())
	})
	return app[*sql.Tx]{
		database: database(db),
		begin: func() (*sql.Tx, func(bool)) {
			tx, err := db.BeginTx(patient(t), nil)
			testutil.Must(t, err)
			return tx, func(commit bool) {
				if commit {
					testutil.Must(t, tx.Commit())
				} else {
					testutil.Must(t, tx.Rollback())
				}
			}
		},
		exec: func(ctx context.Context, tx *sql.Tx, query string) error {
			_, err := tx.ExecContext(ctx, query)
			return err
		},
		count: func(query string) (n int) {
			testutil.Must(t, db.QueryRowContext(patient(t), query).Scan(&n))
			return n
		},
	}
}

func stdlibApp(t *testing.T) app[*sql.Tx] {
	return sqlApp(t, "pgx", testenv.Postgres(t).Database(t), func(db *sql.DB) postrider.Database[*sql.Tx] { return postgres.SQL(db, "") })
}

// mysqlApp has a DSN with options that would break the relay's own connections.
func mysqlApp(t *testing.T) app[*sql.Tx] {
	server := testenv.MariaDB(t)
	cfg, err := mysqlstore.ParseURL(server.Database(t))
	testutil.Must(t, err)
	dsn := cfg.User + ":" + cfg.Passwd + "@tcp(" + cfg.Addr + ")/" + cfg.DBName + "?parseTime=true&loc=Asia%2FTokyo&time_zone=%27%2B09%3A00%27"
	return sqlApp(t, "mysql", dsn, func(db *sql.DB) postrider.Database[*sql.Tx] { return mysql.SQL(db, dsn) })
}

func sqliteApp(t *testing.T) app[*sql.Tx] {
	return sqlApp(t, "sqlite", filepath.Join(t.TempDir(), "app.db"), func(db *sql.DB) postrider.Database[*sql.Tx] { return sqlite.SQL(db) })
}

// mongoApp has neither exec nor count.
func mongoApp(t *testing.T) (app[*mongo.Session], *mongo.Database) {
	url := testenv.MongoDB(t).Database(t)
	db := mongotest.Open(t, url)
	return app[*mongo.Session]{
		database: mongodb.Database(db, url),
		begin: func() (*mongo.Session, func(bool)) {
			session, err := db.Client().StartSession()
			testutil.Must(t, err)
			testutil.Must(t, session.StartTransaction())
			return session, func(commit bool) {
				defer session.EndSession(t.Context())
				if commit {
					testutil.Must(t, session.CommitTransaction(t.Context()))
				}
			}
		},
	}, db
}

// patient is a context that turns a deadlock into a failure.
func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

// start runs the service. The returned function stops it and returns the result of Run.
func start[T any](t *testing.T, svc *postrider.Service[T]) (stop func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- svc.Run(ctx) }()
	stop = sync.OnceValue(func() error { cancel(); return <-done })
	t.Cleanup(func() { _ = stop() })
	return stop
}

func newTopic() string { return "T" + rand.Text() }
