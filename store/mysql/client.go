package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
	"github.com/postrider/postrider/internal/db/sql/reconnect"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/db/switchover"
)

// client owns the connections to the server, and runs transactions on them.
type client struct {
	cfg  Config
	sql  queries
	pool *connpool.Pool[*pooledConn]
	// wanted is set by the first Open.
	wanted atomic.Bool
	// opened is what Open learned; nil until it succeeded.
	opened    atomic.Pointer[facts]
	tracker   *switchover.Tracker
	pacers    [connpool.Query + 1]reconnect.Pacer
	preparing preparing
	space     space
}

// workConns is one connection to fetch and one to settle.
const workConns = 2

func newClient(c Config) *client {
	db := &client{cfg: c, sql: newQueries(c)}
	db.pool = db.newPool(workConns)
	db.tracker = switchover.Pooled(mysqlserver.Dialer(connector{cfg: c}.settings), db.pool)
	return db
}

func (db *client) newPool(forWork int) *connpool.Pool[*pooledConn] {
	return connpool.New(connpool.Config[*pooledConn]{
		Open: func(ctx context.Context) (*pooledConn, error) {
			c, err := mysqlserver.Connector{Settings: connector{cfg: db.cfg}.settings, Tracker: db.tracker}.Connect(ctx)
			if err != nil {
				return nil, err
			}
			return &pooledConn{Conn: c, prepared: map[string]driver.Stmt{}}, nil
		},
		// The driver looks whether the server has closed the socket, and sends nothing.
		Usable: func(c *pooledConn) bool {
			return c.Conn.(driver.SessionResetter).ResetSession(context.Background()) == nil
		},
		Close: func(c *pooledConn, distrusted bool) {
			if !distrusted || !mysqlserver.Offer(db.tracker, c.Conn, func() error { return releaseLocks(c.Conn) }) {
				_ = c.Close()
			}
		},
		Work: forWork, Limit: db.cfg.MaxConnections,
	})
}

// releaseLocks releases the named locks of leases.
func releaseLocks(c driver.Conn) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := c.(session).ExecContext(ctx, "DO RELEASE_ALL_LOCKS()", nil)
	return err
}

// connector makes connections. The URL is asked for anew for each of them, and so
// are the files that it names.
type connector struct {
	cfg Config
	// migrates says that the connections run migrations.
	migrates bool
}

// pool returns a pool of such connections.
func (c connector) pool() *sql.DB {
	return sql.OpenDB(mysqlserver.Connector{Settings: c.settings})
}

// settings returns the driver's configuration for one new connection.
func (c connector) settings(ctx context.Context) (*mysql.Config, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.ConnectTimeout)
	defer cancel()
	text, err := c.cfg.url(ctx)
	if err != nil {
		return nil, fmt.Errorf("url: %w", err)
	}
	cfg, err := c.cfg.parse(text)
	if err != nil {
		return nil, fmt.Errorf("url: %w", err)
	}
	cfg.Timeout, cfg.Logger = c.cfg.ConnectTimeout, &mysql.NopLogger{} // it would write to standard error
	// The driver ignores contexts while it discards the rest of an answer.
	cfg.ReadTimeout = c.cfg.StatementTimeout + c.cfg.ConnectTimeout
	// ClientFoundRows: a row that a mark leaves as it was has been found all the same.
	cfg.MultiStatements, cfg.ClientFoundRows = true, true
	cfg.ConnectionAttributes = "program_name:postrider"
	// A row that cannot be kept whole must be an error. Locks are given up sooner
	// than calls: the answer says what was waited for.
	wait := c.cfg.StatementTimeout / 10 // the relay allows calls about the lease only half a lease
	if c.migrates {
		wait = c.cfg.StatementTimeout / 6
	}
	if err := (mysqlurl.Session{Strict: true, Migrates: c.migrates, TableLockWait: wait, RowLockWait: wait}).Apply(cfg); err != nil {
		return nil, err
	}
	return cfg, nil
}

// The kinds of calls. A report may take long where much is pending, so it has a connection of its
// own under load.
const (
	work     = connpool.Work
	leases   = connpool.Lease
	report   = connpool.Count
	resolves = connpool.Query
)

// conn is a server session while a method has it.
type conn struct {
	driver session
	pooled *pooledConn // nil outside the pool
	guard  guard
	keep   func() // see [connpool.Conn.Keep]
}

// session is what a connection of the driver can do.
type session interface {
	driver.QueryerContext
	driver.ExecerContext
}

// row is a row of an answer, valid until the next one.
type row []driver.Value

// Statements that begin a transaction. A snapshot is the one state that all
// statements behind it see.
const (
	beginRead  = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY;\n"
	beginWrite = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION READ WRITE;\n"
	commit     = ";\nCOMMIT"
)

// on runs f with a connection. Whatever f left open is rolled back after an error;
// a connection that cannot do that is closed.
func (db *client) on(ctx context.Context, kind connpool.Kind, f func(context.Context, *conn) error) error {
	if !db.wanted.Load() {
		return errNotOpen
	}
	waiting, cancel := context.WithTimeout(ctx, db.cfg.ConnectTimeout)
	defer cancel()
	c, err := db.pool.Acquire(waiting, kind)
	if errors.Is(err, connpool.ErrClosed) {
		return errNotOpen
	}
	if err != nil {
		return fmt.Errorf("connection: %w", err)
	}
	own := &conn{driver: c.Value.Conn.(session), pooled: c.Value, guard: guard{limits: silence.Of(ctx)}, keep: c.Keep}
	giveBack := c.Discard // also after a panic, which ends the transaction
	defer func() { giveBack() }()
	var broken error
	if err = f(ctx, own); err != nil || own.guard.applied {
		broken = own.rollback(ctx)
	}
	db.space.note(err)
	switch {
	case isStale(err): // after a failover, all connections may lead to the old primary
		db.pool.ResetAll()
	case errors.Is(err, context.DeadlineExceeded):
		// The others may be silent too, and each would cost another timeout. That of the lease
		// stays, because it holds the named lock.
		db.pool.Reset(work, report, resolves)
	case db.pacers[kind].Due(err):
		db.pool.Refresh(kind)
	}
	if broken == nil && c.Value.Conn.(driver.Validator).IsValid() {
		giveBack = c.Release
	}
	return cmp.Or(err, broken)
}

// bounded calls f with a connection, and limits the whole call to the statement timeout.
func (db *client) bounded(ctx context.Context, kind connpool.Kind, f func(context.Context, *conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, db.cfg.StatementTimeout)
	defer cancel()
	return db.on(ctx, kind, f)
}

// run is on for a text whose answers have one reader each, with the call bounded in
// time.
func (db *client) run(ctx context.Context, kind connpool.Kind, text string, readers ...func(row) error) error {
	return db.bounded(ctx, kind, func(ctx context.Context, c *conn) error {
		c.guard.single = true
		return c.query(ctx, text, readers...)
	})
}

// rollback ends what an error left open. It returns driver.ErrBadConn, which
// discards the connection, if that is not to be had.
func (c *conn) rollback(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()
	if _, err := c.driver.ExecContext(ctx, "ROLLBACK;"+silence.RestoreMySQL, nil); err != nil {
		return driver.ErrBadConn
	}
	return nil
}

// query runs the statements of a text in one round trip. Those that return rows
// have a reader each, in their order.
func (c *conn) query(ctx context.Context, text string, readers ...func(row) error) error {
	rows, err := c.driver.QueryContext(ctx, c.guard.wrap(text), nil)
	if err != nil {
		return err
	}
	return readAnswers(rows, readers...)
}

// readAnswers reads the answers to a request to their end, and closes them.
func readAnswers(rows driver.Rows, readers ...func(row) error) (err error) {
	defer func() {
		if closing := rows.Close(); err == nil {
			err = closing
		}
	}()
	more := rows.(driver.RowsNextResultSet)
	for i, read := range readers {
		if i > 0 {
			if err := more.NextResultSet(); err != nil {
				return fmt.Errorf("answer %d: %w", i+1, errEnd(err))
			}
		}
		values := make(row, len(rows.Columns()))
		for {
			err := rows.Next(values)
			if err == io.EOF { //nolint:errorlint // drivers return it as it is
				break
			}
			if err == nil {
				err = read(values)
			}
			if err != nil {
				return err
			}
		}
	}
	// What has no answer may wait and fail as well: the COMMIT, for one. Close would read
	// on to the end too, but for ever, without regard to ctx.
	for more.HasNextResultSet() {
		if err := more.NextResultSet(); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	return nil
}

// readOne returns a reader that decodes the first column of a row into a variable.
func readOne[T any](into *T, decode func(any) T) func(row) error {
	return func(v row) error {
		*into = decode(v[0])
		return nil
	}
}

// readAll returns a reader that decodes the first column of each row, and appends it to a list.
func readAll[T any](into *[]T, decode func(any) T) func(row) error {
	return func(v row) error {
		*into = append(*into, decode(v[0]))
		return nil
	}
}

// errEnd names an answer that did not come.
func errEnd(err error) error {
	if errors.Is(err, io.EOF) {
		return errResult
	}
	return err
}

// statement is a text with the reader of its answer, nil if it returns no rows.
type statement struct {
	text string
	read func(row) error
}

// maxText is where a text ends and the next round trip begins. A server takes no more
// than max_allowed_packet at once, which is 16 MiB or more unless somebody lowered it:
// thousands of failures, each with words of its own, are more than that.
const maxText = 2 << 20

// queryAll runs statements in their order, in as few round trips as may be.
func (c *conn) queryAll(ctx context.Context, begin string, statements []statement) error {
	var text strings.Builder
	text.WriteString(begin)
	var readers []func(row) error
	for i, s := range statements {
		text.WriteString(s.text)
		if s.read != nil {
			readers = append(readers, s.read)
		}
		if i < len(statements)-1 && text.Len()+len(statements[i+1].text) < maxText {
			text.WriteByte(';')
			continue
		}
		if err := c.query(ctx, text.String(), readers...); err != nil {
			return err
		}
		text.Reset()
		readers = nil
	}
	return nil
}

// Close implements relay.Store.
func (s *Store) Close() error {
	return s.db.close()
}

func (db *client) close() error {
	db.opened.Store(nil)
	db.tracker.Close()
	db.pool.Close()
	return nil
}

// guard makes the server end the session, and with it the transaction and its locks, if the relay
// goes silent during one call of the store. It costs no round trip: the limits travel with the
// first request and are removed by the request that commits, or else by the rollback.
type guard struct {
	limits  silence.Limits
	single  bool // the call has only one request
	applied bool // the session has the limits after the last request
}

// wrap returns the text of the next request with the statements that apply or remove the limits.
func (g *guard) wrap(text string) string {
	if g.limits.Relay <= 0 {
		return text
	}
	if !g.applied {
		text = g.limits.MySQL() + ";\n" + text
	}
	if g.applied = !g.single && !strings.HasSuffix(text, "COMMIT"); !g.applied {
		text += ";\n" + silence.RestoreMySQL
	}
	return text
}
