package mysql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/sql/mysqlserver"
	"github.com/postrider/postrider/internal/sql/mysqlurl"
	"github.com/postrider/postrider/internal/sql/reconnect"
	"github.com/postrider/postrider/internal/sql/silence"
	"github.com/postrider/postrider/internal/switchover"
)

// client owns the connections to the server, and runs transactions on them.
type client struct {
	cfg   Config
	sql   queries
	pools atomic.Pointer[pools]
	// opened is what Open learned; nil until it succeeded.
	opened  atomic.Pointer[facts]
	mu      sync.Mutex
	closed  bool
	tracker *switchover.Tracker
}

// connector makes connections. The URL is asked for anew for each of them, and so
// are the files that it names.
type connector struct {
	cfg Config
	// migrates says that the connections run migrations.
	migrates bool
	// leases says that they write leases.
	leases bool
}

// pool returns a pool of such connections. t may be nil.
func (c connector) pool(t *switchover.Tracker) *sql.DB {
	return sql.OpenDB(mysqlserver.Connector{Settings: c.settings, Tracker: t})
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
	wait := c.cfg.StatementTimeout / 6
	if c.leases { // the relay allows these calls only half a lease
		wait = c.cfg.StatementTimeout / 10
	}
	if err := (mysqlurl.Session{Strict: true, Migrates: c.migrates, TableLockWait: wait, RowLockWait: wait}).Apply(cfg); err != nil {
		return nil, err
	}
	return cfg, nil
}

// pools are the connections of a Store. The leases have one of their own: a renewal
// must never wait for a settle that is stuck. So has the report, which may take long
// where much is pending.
type pools struct {
	work, leases, report *sql.DB
	// resolves are for operators' queries (resolve.go).
	resolves *sql.DB
	// pacers has one entry for each pool. A refusal resets that pool alone, so that a privilege
	// which only housekeeping lacks does not end the named lock of the lease.
	pacers map[*sql.DB]*reconnect.Pacer
}

func newPools(c Config, t *switchover.Tracker) *pools {
	p := &pools{pacers: map[*sql.DB]*reconnect.Pacer{}}
	pool := func(conns int, leases bool) *sql.DB {
		db := connector{cfg: c, leases: leases}.pool(t)
		db.SetMaxOpenConns(conns)
		db.SetMaxIdleConns(conns)
		db.SetConnMaxIdleTime(5 * time.Minute)
		p.pacers[db] = new(reconnect.Pacer)
		return db
	}
	p.work, p.leases, p.report = pool(2, false), pool(1, true), pool(1, false)
	p.resolves = pool(4, false)
	return p
}

func (p *pools) close() error {
	return errors.Join(p.work.Close(), p.leases.Close(), p.report.Close(), p.resolves.Close())
}

// reset closes the connections that nobody uses: the server can no longer be trusted
// to be the primary, and after a failover they may all be of the old one.
func (p *pools) reset() {
	for db := range p.pacers {
		reconnect.CloseIdle(db)
	}
}

// resetAfterTimeout closes unused connections, which may all have gone silent and would each
// cost another timeout. That of the leases stays, because it holds the named lock.
func (p *pools) resetAfterTimeout() {
	for _, db := range []*sql.DB{p.work, p.report, p.resolves} {
		reconnect.CloseIdle(db)
	}
}

func work(p *pools) *sql.DB   { return p.work }
func leases(p *pools) *sql.DB { return p.leases }
func report(p *pools) *sql.DB { return p.report }

// conn is a server session while a method has it.
type conn struct {
	driver session
	guard  guard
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
func (db *client) on(ctx context.Context, which func(*pools) *sql.DB, f func(context.Context, *conn) error) error {
	p := db.pools.Load()
	if p == nil {
		return errNotOpen
	}
	waiting, cancel := context.WithTimeout(ctx, db.cfg.ConnectTimeout)
	defer cancel()
	c, err := which(p).Conn(waiting)
	if err != nil {
		return fmt.Errorf("connection: %w", err)
	}
	defer c.Close() //nolint:errcheck // back to the pool
	var failed error
	err = c.Raw(func(raw any) error {
		own := &conn{driver: raw.(session), guard: guard{limits: silence.Of(ctx)}}
		switch failed = f(ctx, own); {
		case failed == nil && !own.guard.applied:
			return nil
		case isStale(failed):
			// The pool would hand this very connection out again, to the old primary for
			// as long as that lives.
			return driver.ErrBadConn
		case p.pacers[which(p)].Due(failed):
			reconnect.CloseIdle(which(p))
			_ = own.rollback(ctx) // its locks must be gone before the caller's next statement
			return driver.ErrBadConn
		}
		return own.rollback(ctx)
	})
	if failed != nil {
		err = failed
	}
	if isStale(err) {
		p.reset()
	} else if errors.Is(err, context.DeadlineExceeded) {
		p.resetAfterTimeout()
	}
	return err
}

// run is on for a text whose answers have one reader each, with the call bounded in
// time.
func (db *client) run(ctx context.Context, which func(*pools) *sql.DB, text string, readers ...func(row) error) error {
	ctx, cancel := context.WithTimeout(ctx, db.cfg.StatementTimeout)
	defer cancel()
	return db.on(ctx, which, func(ctx context.Context, c *conn) error {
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
func (c *conn) query(ctx context.Context, text string, readers ...func(row) error) (err error) {
	rows, err := c.driver.QueryContext(ctx, c.guard.wrap(text), nil)
	if err != nil {
		return err
	}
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
	text := begin
	var readers []func(row) error
	for i, s := range statements {
		text += s.text
		if s.read != nil {
			readers = append(readers, s.read)
		}
		if i < len(statements)-1 && len(text)+len(statements[i+1].text) < maxText {
			text += ";"
			continue
		}
		if err := c.query(ctx, text, readers...); err != nil {
			return err
		}
		text, readers = "", nil
	}
	return nil
}

// connect makes the pools unless there are some.
func (db *client) connect() error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.closed {
		return errNotOpen
	}
	if db.pools.Load() == nil {
		db.pools.Store(newPools(db.cfg, db.tracker))
	}
	return nil
}

// Close implements relay.Store.
func (s *Store) Close() error {
	return s.db.close()
}

func (db *client) close() error {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.closed = true
	db.opened.Store(nil)
	db.tracker.Close()
	if p := db.pools.Swap(nil); p != nil {
		return p.close()
	}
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
