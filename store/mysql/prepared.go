package mysql

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
)

// Parsing is a third of a small read's cost, so the usual read is a prepared statement. A server at
// max_prepared_stmt_count refuses to prepare, and a proxy may refuse, forget the statement or hang up.
// After such a refusal, the store sends texts for a while.

const (
	// maxPrepared bounds the statements of a connection, because the server's limit is shared with
	// the application.
	maxPrepared = 8
	// firstTextTime is how long texts are sent after a failure. It doubles while failures follow each other.
	firstTextTime   = time.Minute
	longestTextTime = 24 * time.Hour
)

// errPrepared marks a failure that a text might not have had.
var errPrepared = errors.New("prepared statement")

// template is a statement, or a part of one, with the values of its question marks.
type template struct {
	text   string
	values []any // int64 or bytesValue
}

// compose is bind, but only a template or a rawSQL replaces its question mark.
func compose(text string, parts ...any) (t template) {
	var b strings.Builder
	for _, part := range parts {
		before, after, _ := strings.Cut(text, "?")
		b.WriteString(before)
		text = after
		switch p := part.(type) {
		case template:
			b.WriteString(p.text)
			t.values = append(t.values, p.values...)
		case rawSQL:
			b.WriteString(string(p))
		default:
			b.WriteByte('?')
			t.values = append(t.values, p)
		}
	}
	b.WriteString(text)
	t.text = b.String()
	return t
}

// bound returns the text with its values.
func (t template) bound() string { return bind(t.text, t.values...) }

func (t template) arguments() []driver.NamedValue {
	args := make([]driver.NamedValue, len(t.values))
	for i, v := range t.values {
		if b, ok := v.(bytesValue); ok {
			v = string(b)
		}
		args[i] = driver.NamedValue{Ordinal: i + 1, Value: v}
	}
	return args
}

// pooledConn is a connection of the pool, with the state of its session.
type pooledConn struct {
	driver.Conn
	writeLimit time.Duration // the session's net_write_timeout, if a lone read has set it
	prepared   map[string]driver.Stmt
}

func (p *pooledConn) prepare(ctx context.Context, text string) (driver.Stmt, error) {
	if stmt, ok := p.prepared[text]; ok {
		return stmt, nil
	}
	if len(p.prepared) >= maxPrepared {
		p.closeStatements()
	}
	stmt, err := p.Conn.(driver.ConnPrepareContext).PrepareContext(ctx, text)
	if err != nil {
		return nil, err
	}
	p.prepared[text] = stmt
	return stmt, nil
}

func (p *pooledConn) closeStatements() {
	for _, stmt := range p.prepared {
		_ = stmt.Close() // the server does not answer
	}
	clear(p.prepared)
}

// beginAlone precedes a read outside a transaction, which is the only request of its call. The server
// can then wait for the relay only while it writes the answer. That one limit stays in the session,
// because it does not concern an idle connection, and a guard would add a fifth to the read's cost.
func (c *conn) beginAlone(ctx context.Context) error {
	limit := c.guard.limits.Relay
	c.guard = guard{}
	if limit <= 0 || limit == c.pooled.writeLimit {
		return nil
	}
	if err := c.query(ctx, bind("SET SESSION net_write_timeout = ?", max(int(limit.Seconds()), 1))); err != nil {
		return err
	}
	c.pooled.writeLimit = limit
	return nil
}

// queryPrepared runs a read as a prepared statement. The error of a refusal is errPrepared.
func (c *conn) queryPrepared(ctx context.Context, t template, read func(row) error) error {
	_, hasRun := c.pooled.prepared[t.text] // a statement that fails is not kept
	stmt, err := c.pooled.prepare(ctx, t.text)
	var rows driver.Rows
	if err == nil {
		rows, err = stmt.(driver.StmtQueryContext).QueryContext(ctx, t.arguments())
	}
	if err == nil {
		return readAnswers(rows, read)
	}
	c.pooled.closeStatements()
	if ctx.Err() == nil && isRefusal(err, hasRun) {
		return fmt.Errorf("%w: %w", errPrepared, err)
	}
	return err
}

// isRefusal reports whether a text might not have had the error that came before a prepared statement's
// answer. hasRun says that the statement has worked on this connection.
func isRefusal(err error, hasRun bool) bool {
	switch mysqlserver.Kind(err) {
	case sqlcode.LockTimeout, sqlcode.Deadlock, sqlcode.Timeout, sqlcode.Interrupted, sqlcode.Stopping, sqlcode.ReadOnly:
		return false
	default:
		_, ofNetwork := errors.AsType[net.Error](err)
		broken := ofNetwork || isStale(err)
		return !broken || !hasRun
	}
}

// preparing says when a store uses prepared statements.
type preparing struct {
	mu       sync.Mutex
	textTime time.Duration // after the last failure; 0 after a success
	from     time.Time
}

func (p *preparing) allowed(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !now.Before(p.from)
}

// note takes the result of queryPrepared.
func (p *preparing) note(err error, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !errors.Is(err, errPrepared) {
		p.textTime = 0
		return
	}
	p.textTime = min(max(2*p.textTime, firstTextTime), longestTextTime)
	p.from = now.Add(p.textTime)
}
