package consumer

import (
	"context"
	"database/sql"
	"database/sql/driver"

	"github.com/postrider/postrider/internal/sqldialect"
)

// beginSQL begins a transaction. Call release with the result of its commit or rollback,
// which it returns.
//
// Some databases leave the transaction after a deadlock. The inbox notices a handler that
// ignores this, and the event is tried again. With autocommit, each later statement of that
// handler would have committed by then, and would be applied twice. So autocommit is off while
// a handler runs: those statements begin another transaction, which is rolled back.
func beginSQL(ctx context.Context, db *sql.DB, d *sqldialect.Dialect) (tx *sql.Tx, release func(context.Context, error) error, err error) {
	if d.SuspendAutocommit == "" {
		tx, err = db.BeginTx(ctx, nil)
		return tx, func(_ context.Context, ended error) error { return ended }, err
	}
	conn, err := db.Conn(ctx)
	if err != nil {
		return nil, nil, err
	}
	release = func(ctx context.Context, ended error) error {
		// Switching autocommit on commits, so it needs a transaction that is known to be over.
		// Any other connection is discarded: the pool is the application's too.
		unfit := ended
		if unfit == nil {
			_, unfit = conn.ExecContext(ctx, d.RestoreAutocommit)
		}
		if unfit != nil {
			_ = conn.Raw(func(any) error { return driver.ErrBadConn })
		}
		_ = conn.Close()
		return ended
	}
	if _, err := conn.ExecContext(ctx, d.SuspendAutocommit); err != nil {
		return nil, nil, release(ctx, err)
	}
	if tx, err = conn.BeginTx(ctx, nil); err != nil {
		return nil, nil, release(ctx, err)
	}
	return tx, release, nil
}
