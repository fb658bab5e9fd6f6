// Package sqlbench has the SQL that bench and verify run on their temporary tables, and
// reads what a SQL server has spent.
package sqlbench

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// Tables are the tables of one outbox. They implement dbapi.Scratch.
type Tables struct {
	DB      *sql.DB
	Dialect outbox.Dialect
	Names   outbox.Names
}

var _ interface {
	bench.Pool
	bench.Loader
	bench.Burdener
	bench.Application
	bench.Counters
} = Tables{}

func (t Tables) exec(ctx context.Context, query string, args ...any) error {
	_, err := t.DB.ExecContext(ctx, t.Names.Expand(t.Dialect, query), args...)
	return err
}

// Empty removes the events of earlier runs, and of one that failed.
func (t Tables) Empty(ctx context.Context) error {
	s, err := sqldialect.Pick(dialects, t.Dialect)
	if err != nil {
		return err
	}
	for _, table := range []string{"outbox", "delivered", "dead"} {
		if err := t.exec(ctx, s.empty.Of("{{"+table+"}}")); err != nil {
			return fmt.Errorf("empty the tables %s*: %w", t.Names.Prefix, err)
		}
	}
	return nil
}

// SizePool gives each writer a connection until restore is called. The pool is the caller's,
// and removing the tables takes two connections: one holds the lock of the migrations.
func (t Tables) SizePool(writers int) (restore func()) {
	limit := t.DB.Stats().MaxOpenConnections
	t.DB.SetMaxOpenConns(writers)
	t.DB.SetMaxIdleConns(writers)
	return func() { t.DB.SetMaxOpenConns(limit) }
}

// OpenSnapshot begins a transaction whose snapshot keeps the database from removing the rows
// that are deleted later. end fails if the server has ended the transaction before.
func (t Tables) OpenSnapshot(ctx context.Context) (end func() error, err error) {
	restore := t.SizePool(2)
	tx, err := t.DB.BeginTx(ctx, &sql.TxOptions{Isolation: sqldialect.For(t.Dialect).SnapshotIsolation, ReadOnly: true})
	if err != nil {
		restore()
		return nil, err
	}
	// A transaction takes its snapshot when it first reads a table.
	read := func() error {
		return tx.QueryRowContext(ctx, t.Names.Expand(t.Dialect, "SELECT count(*) FROM {{version}}")).Scan(new(int))
	}
	if err := read(); err != nil {
		defer restore()
		return nil, errors.Join(err, tx.Rollback())
	}
	return func() error {
		defer restore()
		defer tx.Rollback() //nolint:errcheck // it only read
		if err := read(); err != nil && ctx.Err() == nil {
			return fmt.Errorf("the old snapshot did not last until the end of the drain: %w", err)
		}
		return nil
	}, nil
}

// Pending implements dbapi.Scratch.
func (t Tables) Pending(ctx context.Context) (pending bool, err error) {
	err = t.DB.QueryRowContext(ctx, t.Names.Expand(t.Dialect, "SELECT EXISTS (SELECT 1 FROM {{outbox}})")).Scan(&pending)
	return pending, err
}

// SingleWriter implements bench.Pool.
func (t Tables) SingleWriter() bool { return sqldialect.For(t.Dialect).SingleWriter }

// Generate implements bench.Loader, in transactions of 10,000 events.
func (t Tables) Generate(ctx context.Context, events, keys int, keyPrefix string, payload []byte) (err error) {
	fill := dialects[t.Dialect].fill
	if fill == "" {
		return errors.ErrUnsupported
	}
	const each = 10000
	for from := 0; err == nil && from < events; from += each {
		err = t.exec(ctx, fill, keys, payload, from, min(from+each, events)-1, keyPrefix)
	}
	return err
}

// Analyze implements bench.Loader.
func (t Tables) Analyze(ctx context.Context) error {
	if analyze := dialects[t.Dialect].analyze; analyze != "" {
		return t.exec(ctx, analyze)
	}
	return nil
}

// TruncateOutbox implements bench.Burdener.
func (t Tables) TruncateOutbox(ctx context.Context) error {
	return t.exec(ctx, dialects[t.Dialect].empty.Of("{{outbox}}"))
}

// Hold implements bench.Burdener.
func (t Tables) Hold(ctx context.Context, state storeapi.Held) error {
	return t.exec(ctx, "UPDATE {{outbox}} SET held = '"+string(state)+"' WHERE held IS NULL")
}

// CountHeld implements bench.Burdener.
func (t Tables) CountHeld(ctx context.Context) (held int, err error) {
	err = t.DB.QueryRowContext(ctx, t.Names.Expand(t.Dialect, "SELECT count(*) FROM {{outbox}} WHERE held IS NOT NULL")).Scan(&held)
	return held, err
}

// LogBytes implements bench.Counters.
func (t Tables) LogBytes(ctx context.Context) (float64, error) {
	s, err := sqldialect.Pick(dialects, t.Dialect)
	if err != nil {
		return 0, err
	}
	return s.walPosition(ctx, t.DB)
}

// CPUCounter implements bench.Counters. It holds a connection open while it looks for the
// server's process, because that connection identifies the server.
func (t Tables) CPUCounter(ctx context.Context) (bench.Counter, error) {
	s, err := sqldialect.Pick(dialects, t.Dialect)
	if err != nil {
		return nil, err
	}
	conn, err := t.DB.Conn(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close() //nolint:errcheck // it only read
	pid, err := s.process(ctx, conn)
	if err != nil {
		return nil, err
	}
	return func(context.Context) (float64, error) {
		used, err := ProcessCPU(pid)
		return used.Seconds(), err
	}, nil
}
