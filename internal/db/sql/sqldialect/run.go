package sqldialect

import (
	"context"
	"database/sql"

	"github.com/postrider/postrider/outbox"
)

// Querier is a pool, a connection, a transaction or a [Runner].
type Querier interface {
	ExecContext(ctx context.Context, text string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error)
}

// Conn is a pool, a connection or a transaction.
type Conn interface {
	Querier
	QueryRowContext(ctx context.Context, text string, args ...any) *sql.Row
}

// Scan copies the columns of a row into its arguments.
type Scan = func(into ...any) error

// Each runs a query and calls read for each row. It stops at the first error.
func Each(ctx context.Context, q Querier, text string, args []any, read func(Scan) error) error {
	rows, err := q.QueryContext(ctx, text, args...)
	if err != nil {
		return err
	}
	defer rows.Close() //nolint:errcheck // Err reports a failure
	for rows.Next() {
		if err := read(rows.Scan); err != nil {
			return err
		}
	}
	return rows.Err()
}

// ForEachRow runs a query, scans each row into the same variables, and calls row after each.
func ForEachRow(ctx context.Context, q Querier, text string, args, into []any, row func()) error {
	rows, err := q.QueryContext(ctx, text, args...)
	if err != nil {
		return err
	}
	defer rows.Close() //nolint:errcheck // Err reports a failure
	for rows.Next() {
		if err := rows.Scan(into...); err != nil {
			return err
		}
		row()
	}
	return rows.Err()
}

// Collect runs a query and returns what read makes of each row.
func Collect[T any](ctx context.Context, q Querier, text string, args []any, read func(Scan) (T, error)) (all []T, _ error) {
	err := Each(ctx, q, text, args, func(scan Scan) error {
		one, err := read(scan)
		all = append(all, one)
		return err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// Value reads a row of one column for [Collect].
func Value[T any](scan Scan) (value T, err error) {
	err = scan(&value)
	return value, err
}

// Affected returns how many rows a statement has changed. It takes the results of ExecContext.
func Affected(result sql.Result, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// Runner runs statements that are written once for all databases: with the placeholders
// $1, $2 … and with table names in double braces. If its dialect is unknown, every method
// returns an error and sends nothing.
type Runner struct {
	DB      Conn
	Dialect outbox.Dialect
	Names   outbox.Names
}

// Render returns a statement and its arguments as the database gets them.
func (r Runner) Render(text string, args []any) (string, []any, error) {
	d, err := Lookup(r.Dialect)
	if err != nil {
		return "", nil, err
	}
	text, args = d.Bind(text, args)
	return r.Names.Expand(d.Name, text), args, nil
}

// ExecContext implements [Querier].
func (r Runner) ExecContext(ctx context.Context, text string, args ...any) (sql.Result, error) {
	text, args, err := r.Render(text, args)
	if err != nil {
		return nil, err
	}
	return r.DB.ExecContext(ctx, text, args...)
}

// QueryContext implements [Querier].
func (r Runner) QueryContext(ctx context.Context, text string, args ...any) (*sql.Rows, error) {
	text, args, err := r.Render(text, args)
	if err != nil {
		return nil, err
	}
	return r.DB.QueryContext(ctx, text, args...)
}

// Row runs a query for one row. The caller must call the result, which returns any error.
func (r Runner) Row(ctx context.Context, text string, args ...any) Scan {
	text, args, err := r.Render(text, args)
	if err != nil {
		return func(...any) error { return err }
	}
	return r.DB.QueryRowContext(ctx, text, args...).Scan
}

// Static renders a statement once, for use with any driver. Its parameters have the form
// $1::type, and each must occur once and in order.
func (d *Dialect) Static(names outbox.Names, text string) string {
	if !d.casts {
		text = rewrite(text, func(t string) string {
			if t[0] == '$' {
				return "?"
			}
			return t
		})
	}
	text, _ = d.Bind(text, nil)
	return names.Expand(d.Name, text)
}
