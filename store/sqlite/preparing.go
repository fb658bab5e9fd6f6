package sqlite

import (
	"context"
	"database/sql"
)

// preparing is a transaction that compiles each statement only once, for a loop over topics, keys or
// rows. Compiling costs several times as much as a look-up. The rows of a query must be closed
// before it runs again.
type preparing struct {
	transaction
	statements map[string]*sql.Stmt
}

// prepareOnce wraps a transaction. The caller must call release before the transaction ends.
func prepareOnce(tx transaction) (_ transaction, release func()) {
	p := preparing{tx, map[string]*sql.Stmt{}}
	return p, func() {
		for _, stmt := range p.statements {
			_ = stmt.Close()
		}
	}
}

func (p preparing) statement(ctx context.Context, query string) (*sql.Stmt, error) {
	if stmt := p.statements[query]; stmt != nil {
		return stmt, nil
	}
	stmt, err := p.PrepareContext(ctx, query)
	if err == nil {
		p.statements[query] = stmt
	}
	return stmt, err
}

func (p preparing) QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error) {
	stmt, err := p.statement(ctx, query)
	if err != nil {
		return nil, err
	}
	return stmt.QueryContext(ctx, args...)
}

func (p preparing) QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row {
	stmt, err := p.statement(ctx, query)
	if err != nil { // only package sql can put an error into a row
		return p.transaction.QueryRowContext(ctx, query, args...)
	}
	return stmt.QueryRowContext(ctx, args...)
}

func (p preparing) ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error) {
	stmt, err := p.statement(ctx, query)
	if err != nil {
		return nil, err
	}
	return stmt.ExecContext(ctx, args...)
}
