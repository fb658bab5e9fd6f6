package consumer

import (
	"context"
	"database/sql"

	"github.com/postrider/postrider/internal/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// Handler applies events in transactions of one database. Make one with [SQL] or
// [Pgx].
type Handler struct {
	begin func(ctx context.Context, d outbox.Dialect) (*transaction, error)
	db    *sql.DB // nil with another kind of pool
}

// transaction is one of the user's driver, with the handler bound to it.
type transaction struct {
	outbox.Tx
	apply            func(ctx context.Context, e Event) error
	row              func(ctx context.Context, query string, args ...any) row
	commit, rollback func(ctx context.Context) error
}

// row is one row of a query, as every driver has it.
type row interface{ Scan(dest ...any) error }

// SQL makes a handler for database/sql. apply makes its changes with tx, which the
// consumer commits if apply returns nil and rolls back if not. Any other change, and
// whatever lies outside of the database, may happen more than once.
//
// What an error of apply means is said by its mark:
//
//   - none, or relay.Rejected: wait and try again, Config.MaxAttempts times;
//   - relay.Unavailable, relay.RetryAfter, or an error of a connection: try again for as
//     long as it takes;
//   - relay.Permanent: a dead letter at once.
func SQL(db *sql.DB, apply func(ctx context.Context, tx *sql.Tx, e Event) error) Handler {
	return Handler{db: db, begin: func(ctx context.Context, d outbox.Dialect) (*transaction, error) {
		tx, release, err := beginSQL(ctx, db, sqldialect.For(d))
		if err != nil {
			return nil, err
		}
		return &transaction{
			Tx:    tx,
			apply: func(ctx context.Context, e Event) error { return apply(ctx, tx, e) },
			row: func(ctx context.Context, query string, args ...any) row {
				return tx.QueryRowContext(ctx, query, args...)
			},
			commit:   func(ctx context.Context) error { return release(ctx, tx.Commit()) },
			rollback: func(ctx context.Context) error { return release(ctx, tx.Rollback()) },
		}, nil
	}}
}

// PgxTx is pgx.Tx, as far as a consumer needs it.
type PgxTx[R interface{ RowsAffected() int64 }, W interface{ Scan(dest ...any) error }] interface {
	Exec(ctx context.Context, query string, args ...any) (R, error)
	QueryRow(ctx context.Context, query string, args ...any) W
	Commit(ctx context.Context) error
	Rollback(ctx context.Context) error
}

// Pgx makes a handler for pgx: begin is the method Begin of a pool. For the rest see
// [SQL]. The type parameters are inferred.
func Pgx[T PgxTx[R, W], R interface{ RowsAffected() int64 }, W interface{ Scan(dest ...any) error }](begin func(context.Context) (T, error), apply func(ctx context.Context, tx T, e Event) error) Handler {
	return Handler{begin: func(ctx context.Context, _ outbox.Dialect) (*transaction, error) {
		tx, err := begin(ctx)
		if err != nil {
			return nil, err
		}
		return &transaction{
			Tx:     outbox.Pgx[R](tx),
			apply:  func(ctx context.Context, e Event) error { return apply(ctx, tx, e) },
			row:    func(ctx context.Context, query string, args ...any) row { return tx.QueryRow(ctx, query, args...) },
			commit: tx.Commit, rollback: tx.Rollback,
		}, nil
	}}
}
