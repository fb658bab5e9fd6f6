// Package pool runs the transactions on an adopted table, explains their errors, and drops
// connections that have gone stale.
package pool

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/db/sql/reconnect"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
)

// Pool holds the connections over which one adopted table is read and marked.
type Pool struct {
	DB         *sql.DB
	GrantHint  string // names the privileges that the role needs
	d          dialect.Dialect
	source     string
	reconnects reconnect.Pacer
	load       connpool.Load

	mu      sync.Mutex
	dropped time.Time // by the last Reconnect
}

// New returns the pool for the table source, on which the role needs the given privileges.
func New(db *sql.DB, d dialect.Dialect, source, privileges string) *Pool {
	return &Pool{DB: db, d: d, source: source, GrantHint: fmt.Sprintf("the relay's role needs %s on %s: see \"postrider grants\"", privileges, source)}
}

// Size is the number of connections under load: one to fetch, one to settle, and one for all other
// queries. Fewer could deadlock, because some transactions need a second connection.
const Size = 3

// Limit gives the pool at most Size connections. Those to a server are closed when they are unused.
func (p *Pool) Limit() {
	p.DB.SetMaxOpenConns(Size)
	p.DB.SetMaxIdleConns(Size)
	if !p.d.InProcess {
		p.DB.SetConnMaxIdleTime(connpool.Linger)
		p.limitIdle()
	}
}

// Settling is told that a number of events is about to be settled.
func (p *Pool) Settling(events int) { p.load.Settling(events) }

// limitIdle keeps one unused connection unless there is load. Two calls that overlap by chance
// then leave no second connection behind.
func (p *Pool) limitIdle() {
	if p.load.High() {
		p.DB.SetMaxIdleConns(Size)
	} else {
		p.DB.SetMaxIdleConns(1)
	}
}

// Query runs queries that need no common snapshot. On PostgreSQL they still get a transaction,
// because only a transaction can carry settings through a pooler.
func (p *Pool) Query(ctx context.Context, f func(db sqldialect.Querier) error) error {
	if p.d.BeginReading() == nil {
		p.limitAge(false)
		return f(p.DB)
	}
	return p.Transact(ctx, sql.TxOptions{Isolation: p.d.WriteIsolation}, p.d.BeginReading(), func(tx *sql.Tx) error { return f(tx) })
}

// Collect is [sqldialect.Collect] through [Pool.Query].
func Collect[T any](ctx context.Context, p *Pool, text string, args []any, read func(scan func(...any) error) (T, error)) (all []T, err error) {
	err = p.Query(ctx, func(db sqldialect.Querier) error {
		all, err = sqldialect.Collect(ctx, db, text, args, read)
		return err
	})
	return all, err
}

// First returns the first value of a query of one column, or nil if it has none or NULL.
func First[T any](ctx context.Context, q sqldialect.Querier, text string, args ...any) (*T, error) {
	values, err := sqldialect.Collect(ctx, q, text, args, sqldialect.Value[*T])
	if err != nil || len(values) == 0 {
		return nil, err
	}
	return values[0], nil
}

// Now reads the database's clock.
func (p *Pool) Now(ctx context.Context, q sqldialect.Querier) (time.Time, error) {
	now, err := sqldialect.Collect(ctx, q, "SELECT "+p.d.NowText(), nil, sqldialect.Value[string])
	if err != nil {
		return time.Time{}, err
	}
	return dialect.ParseTime(now[0]), nil
}

// OptionalTimeout bounds a query that the caller can do without.
const OptionalTimeout = 10 * time.Second

// WithOptionalTimeout bounds a query that the caller can do without.
func WithOptionalTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := OptionalTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, limit)
}

// Wrap adds the operation and a remedy to an error, and drops the connections if the error
// suggests that they are stale.
func (p *Pool) Wrap(what string, err error) error {
	if err == nil {
		return nil
	}
	if sqlcode.Of(err).Stale() || p.TimedOut(err) || p.reconnects.Due(err) {
		p.Reconnect()
	}
	switch {
	case p.d.RowFault(err) && !errclass.IsMisconfigured(err): // its text quotes what stands in the row
		_, code, _ := strings.Cut(p.d.Reason(err).Error(), " with ")
		err = errclass.Trouble(errclass.Hint(errors.New("a row makes the statement fail with "+code),
			"see what where and the types of the columns make of each row"), "database: statement refused")
	case p.d.Classify(err) == sqldialect.Busy:
		err = errclass.Trouble(errclass.Hint(err, "look for a transaction that stays open on the table"), "database: locked")
	case p.d.IsDenied(err):
		err = errclass.Trouble(errclass.Hint(err, p.GrantHint), "database: missing right")
	case p.d.Refused(err):
		err = errclass.Trouble(errclass.Hint(err, "see whether the table or its columns were changed"), "database: statement refused")
	}
	return fmt.Errorf("%s table %s: %w", what, p.source, err)
}

// FinalIfRefused makes a statement's error final if the database has refused the statement. A
// broken connection, a timeout or a lock is left to the relay's next try.
func (p *Pool) FinalIfRefused(err error, hint string) error {
	if sqlcode.Of(err).Stale() || !p.d.IsDenied(err) && p.d.Classify(err) != sqldialect.Refused {
		return err
	}
	return errclass.Misconfigured(errclass.Hint(err, hint))
}

// Reconnect drops all connections, and those in use when they return. They lead to a server that is
// no longer the primary or to a file that was replaced, or they belong to a former login.
func (p *Pool) Reconnect() {
	p.limitAge(true)
	reconnect.CloseIdle(p.DB)
}

// maxAge ends a connection that was made while the URL briefly led to another server.
const maxAge = time.Minute

// limitAge expires the connections from before the last Reconnect. The pool may be the
// application's, and database/sql has no other way to reach a connection that is in use.
func (p *Pool) limitAge(dropAll bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if dropAll {
		p.dropped = time.Now()
	}
	switch age := max(time.Since(p.dropped), time.Nanosecond); {
	case !p.d.InProcess:
		p.DB.SetConnMaxLifetime(min(age, maxAge))
		p.limitIdle()
	case !p.dropped.IsZero():
		p.DB.SetConnMaxLifetime(age)
	}
}

// Write runs f in a transaction.
func (p *Pool) Write(ctx context.Context, f func(tx *sql.Tx) error) error {
	return p.Transact(ctx, sql.TxOptions{Isolation: p.d.WriteIsolation}, p.d.Begin(), f)
}

// Read runs f in one snapshot.
func (p *Pool) Read(ctx context.Context, f func(tx *sql.Tx) error) error {
	return p.Transact(ctx, sql.TxOptions{Isolation: p.d.SnapshotIsolation, ReadOnly: true}, p.d.BeginReading(), f)
}

// Transact runs the statements of begin and then f in a transaction, and commits unless one of them
// fails.
func (p *Pool) Transact(ctx context.Context, options sql.TxOptions, begin []string, f func(tx *sql.Tx) error) error {
	tx, err := p.Begin(ctx, options, begin)
	if err != nil {
		return err
	}
	defer tx.Abort(ctx)
	if err := f(tx.Tx); err != nil {
		return err
	}
	return tx.end(ctx, tx.Commit)
}

// TimedOut reports whether err may come from a connection that has gone silent. The pool's other
// connections may be silent too, and each would cost another timeout.
func (p *Pool) TimedOut(err error) bool {
	return !p.d.InProcess && errors.Is(err, context.DeadlineExceeded)
}

// Tx is a transaction that the server ends, with its locks, if the relay goes silent.
type Tx struct {
	*sql.Tx
	// Where the limits belong to the session, restore removes them from conn afterwards.
	conn    *sql.Conn
	restore string
	ended   bool
}

// Begin applies the limits of ctx, and runs the statements of begin.
func (p *Pool) Begin(ctx context.Context, options sql.TxOptions, begin []string) (_ *Tx, err error) {
	p.limitAge(false)
	t := &Tx{}
	if begin, t.restore = p.d.AddLimits(silence.Of(ctx), begin); t.restore == "" {
		t.Tx, err = p.DB.BeginTx(ctx, &options)
	} else if t.conn, err = p.DB.Conn(ctx); err == nil {
		if t.Tx, err = t.conn.BeginTx(ctx, &options); err != nil {
			_ = t.conn.Close()
		}
	}
	if err != nil {
		return nil, err
	}
	for _, text := range begin {
		if _, err := t.ExecContext(ctx, text); err != nil {
			t.Abort(ctx)
			return nil, err
		}
	}
	return t, nil
}

// Abort rolls back, unless the transaction has ended.
func (t *Tx) Abort(ctx context.Context) {
	if !t.ended {
		_ = t.end(ctx, t.Rollback)
	}
}

// end commits or rolls back, and returns the connection to the pool.
func (t *Tx) end(ctx context.Context, how func() error) error {
	if t.ended = true; t.conn == nil {
		return how()
	}
	// The MySQL driver's COMMIT and ROLLBACK ignore contexts, and end only at its read timeout.
	result := make(chan error, 1)
	go func() {
		err := how()
		if _, failed := t.conn.ExecContext(ctx, t.restore); failed != nil {
			_ = t.conn.Raw(func(any) error { return driver.ErrBadConn }) // the pool discards it
		}
		_ = t.conn.Close()
		result <- err
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
