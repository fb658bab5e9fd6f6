package operate

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/sqldialect"
)

// Statements are written once for all dialects. Texts are always parameters; numbers,
// times and uuids, which are formatted here, may stand in the statement. Times are read
// as microseconds since 1970, so that no session's time zone has a say.

func (o Outbox) sql() *sqldialect.Dialect { return sqldialect.For(o.Dialect) }

// on runs statements on a pool or in a transaction.
func (o Outbox) on(q sqldialect.Conn) sqldialect.Runner {
	return sqldialect.Runner{DB: q, Dialect: o.Dialect, Names: o.Names}
}

// micros is a time as an [instant] scans it.
func (o Outbox) micros(x string) string { return o.sql().Micros.Of(x) }

// instant scans a time. NULL is the zero time, and so is one that JSON cannot spell.
type instant struct{ to *time.Time }

func (i instant) Scan(value any) error {
	var n sql.NullInt64
	err := n.Scan(value)
	if t := time.UnixMicro(n.Int64).UTC(); n.Valid && t.Year() > 0 && t.Year() <= 9999 {
		*i.to = t
	}
	return err
}

// Now is the database's clock, from which "an hour ago" counts.
func (o Outbox) Now(ctx context.Context) (now time.Time, err error) {
	if err := o.on(o.DB).Row(ctx, "SELECT "+o.micros(o.sql().Now))(instant{&now}); err != nil {
		return now, fmt.Errorf("clock of the database: %w", err)
	}
	return now, nil
}

func (o Outbox) exec(ctx context.Context, q sqldialect.Conn, text string, args ...any) (rows int64, err error) {
	result, err := o.on(q).ExecContext(ctx, text, args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// collect reads all rows of a query; fields says where the columns go.
func collect[T any](ctx context.Context, o Outbox, q sqldialect.Conn, fields func(*T) []any, text string, args ...any) ([]T, error) {
	all, err := sqldialect.Collect(ctx, o.on(q), text, args, func(scan sqldialect.Scan) (one T, err error) {
		err = scan(fields(&one)...)
		return one, err
	})
	if all == nil && err == nil {
		all = []T{} // an empty list in JSON
	}
	return all, err
}

// whole is for a query of one column.
func whole[T any](v *T) []any { return []any{v} }

// write runs f in a transaction. One that has begun is brought to its end whatever
// becomes of ctx, so that an interrupted operator knows whether it committed.
func (o Outbox) write(ctx context.Context, f func(context.Context, *sql.Tx) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Minute)
	defer cancel()
	d, err := sqldialect.Lookup(o.Dialect)
	if err != nil {
		return err
	}
	conn, err := o.DB.Conn(ctx)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // it goes back to the pool
	if d.SessionSetup != "" {
		if _, err := conn.ExecContext(ctx, d.SessionSetup); err != nil {
			return err
		}
		defer conn.ExecContext(ctx, d.SessionReset) //nolint:errcheck // at worst an idle connection ends sooner
	}
	tx, err := conn.BeginTx(ctx, &sql.TxOptions{Isolation: d.WriteIsolation})
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // after Commit it does nothing
	if d.WriteSetup != "" {
		if _, err := tx.ExecContext(ctx, d.WriteSetup); err != nil {
			return err
		}
	}
	if err := f(ctx, tx); err != nil {
		return err
	}
	return tx.Commit()
}

// yield lets the application write after a transaction that began at the given time:
// SQLite has one write lock, and no queue for it.
func (o Outbox) yield(ctx context.Context, began time.Time) {
	if o.sql().SingleWriter {
		wait(ctx, min(time.Since(began), time.Second))
	}
}

func wait(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
