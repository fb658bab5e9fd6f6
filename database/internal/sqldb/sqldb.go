// Package sqldb implements postrider.Database for a pool of database/sql, and applies the options of any database.
package sqldb

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// QueryCurrentSchema selects the current schema of a PostgreSQL session, or "" if it has none.
const QueryCurrentSchema = `SELECT coalesce(pg_catalog.current_schema()::text, '')`

type database struct {
	db        *sql.DB
	dialect   outbox.Dialect
	newStore  func(outbox.Names) (postrider.Store, error)
	retention func() time.Duration
}

// New returns the database of db. retention returns that of the store's configuration. newStore
// is not called if db is nil.
func New(db *sql.DB, dialect outbox.Dialect, retention func() time.Duration, newStore func(outbox.Names) (postrider.Store, error)) postrider.Database[*sql.Tx] {
	return database{db, dialect, newStore, retention}
}

func (d database) Dialect() outbox.Dialect { return d.dialect }

func (d database) NewStore(names outbox.Names) (postrider.Store, error) {
	if d.db == nil {
		return nil, errors.New("the *sql.DB is nil")
	}
	return d.newStore(names)
}

func (d database) Tx(tx *sql.Tx) outbox.Tx {
	if tx == nil {
		return nil
	}
	return tx
}

func (d database) Handler(apply func(context.Context, *sql.Tx, consumer.Event) error) consumer.Handler {
	return consumer.SQL(d.db, apply)
}

func (d database) CurrentSchema(ctx context.Context) (schema string, err error) {
	err = d.db.QueryRowContext(ctx, QueryCurrentSchema).Scan(&schema)
	return schema, err
}

func (d database) MaxConns() int {
	if sqldialect.For(d.dialect).SingleWriter {
		return 1 // a file has one writer at a time, whatever the size of the pool
	}
	return d.db.Stats().MaxOpenConnections
}

// LendDB implements servicedb.Lender.
func (d database) LendDB() (*sql.DB, func() error) { return d.db, func() error { return nil } }

func (d database) HistoryRetention() time.Duration { return d.retention() }

func (d database) PruneInbox(ctx context.Context, names outbox.Names, consumer string, r inbox.Retention) (int64, error) {
	box, err := inbox.New(d.dialect, inbox.Config{Names: names})
	if err != nil {
		return 0, err
	}
	return box.Prune(ctx, d.db, consumer, r)
}

// With returns a store's configuration as the options leave it.
func With[C any](cfg C, options []func(*C)) C {
	for _, option := range options {
		option(&cfg)
	}
	return cfg
}
