package postrider

import (
	"context"
	"fmt"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// Database connects a [Service] to the application's connection pool. T is the pool's
// transaction type. The packages below database/ implement it.
//
// A database without SQL returns "" from Dialect, and has this method, which replaces Tx:
//
//	NewWriter(outbox.Config) (func(context.Context, T, ...outbox.Event) error, error)
type Database[T any] interface {
	// Dialect is the database's SQL dialect.
	Dialect() outbox.Dialect
	// NewStore returns the relay's store for the tables of these names. It does not connect.
	// New calls it first, so its error also reports a pool that cannot be used.
	NewStore(names outbox.Names) (Store, error)
	// Tx adapts a transaction of the pool for the writer. It returns nil for nil.
	Tx(tx T) outbox.Tx
	// Handler returns a handler that runs apply in transactions of the pool.
	Handler(apply func(ctx context.Context, tx T, e Event) error) consumer.Handler
	// CurrentSchema returns PostgreSQL's current_schema() on a connection of the pool, or "" if
	// there is none. It is called only for that dialect.
	CurrentSchema(ctx context.Context) (string, error)
	// MaxConns is how many transactions the pool can run at once, or 0 if there is no limit.
	MaxConns() int
}

// writeFunc inserts events in a transaction of the pool.
type writeFunc[T any] = func(context.Context, T, ...outbox.Event) error

// newWriters returns the functions behind Write and WriteTx. They use the database's own writer,
// or else that of its SQL dialect.
func newWriters[T any](db Database[T], cfg outbox.Config) (writeFunc[T], writeFunc[outbox.Tx], error) {
	if own, ok := db.(interface {
		NewWriter(outbox.Config) (writeFunc[T], error)
	}); ok {
		write, err := own.NewWriter(cfg)
		return write, recordOnly(cfg), err
	}
	w, err := outbox.NewWriter(db.Dialect(), cfg)
	if err != nil {
		return nil, nil, err
	}
	return func(ctx context.Context, tx T, events ...outbox.Event) error {
		return w.Write(ctx, db.Tx(tx), events...)
	}, w.Write, nil
}

// recordOnly returns WriteTx for a database without SQL.
func recordOnly(cfg outbox.Config) writeFunc[outbox.Tx] {
	return func(ctx context.Context, tx outbox.Tx, events ...outbox.Event) error {
		recorder, ok := tx.(interface {
			RecordEvents(context.Context, []outbox.Event) error
		})
		if !ok {
			return fmt.Errorf("%w: this database has no SQL (hint: call Write with its session)", outbox.ErrNoTransaction)
		}
		events, err := cfg.Prepare(ctx, events...)
		if err != nil {
			return err
		}
		return recorder.RecordEvents(ctx, events)
	}
}

// Store is a relay's store that can create its tables.
type Store interface {
	relay.Store
	// Migrate creates or upgrades the tables.
	Migrate(ctx context.Context) error
}
