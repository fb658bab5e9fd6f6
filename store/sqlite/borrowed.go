package sqlite

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/sqlite/sqlitefile"
	"github.com/postrider/postrider/relay/driver"
)

// With Config.DB the store borrows the application's connections, whatever their driver.
//
// It holds a connection for one transaction at a time, so a pool of one connection is
// enough. It begins transactions with SQL, because the locking mode of BeginTx is a setting
// of the application's driver. Every PRAGMA that it changes is restored before the
// connection returns to the pool.

// transaction is an open transaction: a *sql.Tx on the store's own connections, a *sql.Conn
// on the application's.
type transaction interface {
	querier
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	PrepareContext(ctx context.Context, query string) (*sql.Stmt, error)
}

// minimum is the lowest value of a numeric PRAGMA that a transaction needs.
type minimum struct {
	pragma string
	value  int64
}

// synchronousFull is FULL as a number.
const synchronousFull = 2

// borrow runs f in a transaction on one of the application's connections.
func (db *client) borrow(ctx context.Context, begin string, f func(transaction) error, needs ...minimum) error {
	conn, err := db.cfg.DB.Conn(ctx)
	if err != nil {
		return err
	}
	var restore []string
	pending := false
	defer func() { giveBack(context.WithoutCancel(ctx), conn, pending, restore) }()
	for _, need := range append(needs, minimum{"busy_timeout", db.cfg.BusyTimeout.Milliseconds()}) {
		have, err := pragma(ctx, conn, need.pragma)
		if err != nil {
			return err
		}
		if have >= need.value {
			continue
		}
		restore = append(restore, fmt.Sprintf("PRAGMA %s = %d", need.pragma, have))
		if _, err := conn.ExecContext(ctx, fmt.Sprintf("PRAGMA %s = %d", need.pragma, need.value)); err != nil {
			return err
		}
	}
	pending = true // a BEGIN that was cancelled may have taken effect
	if _, err := conn.ExecContext(ctx, begin); err != nil {
		return err
	}
	if err := f(conn); err != nil {
		return err
	}
	if _, err := conn.ExecContext(ctx, "COMMIT"); err != nil {
		return err
	}
	pending = false
	return nil
}

// giveBack returns a connection as it was borrowed, or else removes it from the pool.
func giveBack(ctx context.Context, conn *sql.Conn, pending bool, restore []string) {
	clean := true
	if pending {
		_, err := conn.ExecContext(ctx, "ROLLBACK")
		clean = err == nil || strings.Contains(err.Error(), "no transaction is active")
	}
	for _, statement := range restore {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			clean = false
		}
	}
	if !clean {
		_ = conn.Raw(func(any) error { return sqldriver.ErrBadConn })
	}
	_ = conn.Close()
}

// borrowToWrite is write on the application's connections. The store's writes queue here
// and not at the file's lock, where each would occupy a connection.
func (db *client) borrowToWrite(ctx context.Context, durable bool, f func(transaction) error) error {
	select {
	case db.writing <- struct{}{}:
		defer func() { <-db.writing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if durable {
		return db.borrow(ctx, "BEGIN IMMEDIATE", f, minimum{"synchronous", synchronousFull})
	}
	return db.borrow(ctx, "BEGIN IMMEDIATE", f)
}

// prepareBorrowed finds the name of the application's file and switches it to WAL mode.
func (db *client) prepareBorrowed(ctx context.Context) error {
	return db.retry(ctx, func(*pool) error {
		var name string
		if err := db.cfg.DB.QueryRowContext(ctx, selectFile).Scan(&name); err != nil {
			return err
		}
		if name == "" {
			return errInMemory
		}
		db.borrowedFile.Store(&name)
		if _, err := db.cfg.DB.ExecContext(ctx, setWAL); err != nil {
			return err
		}
		// The pool has now opened the file's shared memory, which the check for a second library counts.
		_, err := db.connections()
		return err
	})
}

var errInMemory = errors.New("the database is in memory: want a file")

// foreignCode finds the result code in an error of a driver that this package does not
// import: in the field Code (mattn/go-sqlite3), or else by SQLite's text for a busy file.
func foreignCode(err error) int {
	for e := err; e != nil; e = errors.Unwrap(e) {
		v := reflect.Indirect(reflect.ValueOf(e))
		if v.Kind() != reflect.Struct || !v.FieldByName("ExtendedCode").IsValid() {
			continue
		}
		if code := v.FieldByName("ExtendedCode"); code.CanInt() && code.Int() != 0 {
			return int(code.Int())
		}
		if code := v.FieldByName("Code"); code.IsValid() && code.CanInt() {
			return int(code.Int())
		}
	}
	if err != nil && strings.Contains(err.Error(), "database is locked") {
		return sqlite3.SQLITE_BUSY
	}
	return 0
}

// CheckPool returns a [errclass.Misconfigured] error if db uses another SQLite library than the
// store does. It does not open the file. The store of an adopted table calls it for its pool.
func (s *Store) CheckPool(ctx context.Context, db *sql.DB) error {
	var ours sqldriver.Driver = &sqlite.Driver{}
	if s.db.cfg.DB != nil {
		ours = s.db.cfg.DB.Driver()
	}
	if err := sqlitefile.CheckDrivers(ctx, ours, db.Driver()); err != nil {
		return errclass.Misconfigured(errclass.Hint(err,
			"open the file with one driver only: set sqlite.Config.DB and adopted.Config.DB to pools of the application's driver"))
	}
	return nil
}

// probeWait bounds how long poolFindings keeps connections from the application.
const probeWait = 2 * time.Second

const failsWhileRelaying = `: its transactions can fail with "locked" while the relay runs`

var (
	sharedCache = driver.Finding{
		Problem: "the application's connections share a cache, whose table locks ignore the busy timeout" + failsWhileRelaying,
		Hint:    "remove cache=shared from the data source name",
	}
	otherJournalMode = driver.Finding{
		Problem: "the application cannot open another connection, as happens if it asks for a journal mode other than WAL" + failsWhileRelaying,
		Hint:    "set the journal mode in the data source name to WAL, for example with _journal_mode=WAL",
	}
	noBusyTimeout = driver.Finding{
		Problem: "the application's connections have no busy timeout" + failsWhileRelaying,
		Hint:    "set one in the data source name: _busy_timeout=5000 or _pragma=busy_timeout(5000), depending on the driver",
	}
)

// poolFindings looks for settings of the application's pool under which the relay makes the
// application's transactions fail. A pool does not reveal its data source name, so this tries
// its connections. A probe that cannot be made finds nothing.
func poolFindings(ctx context.Context, db *sql.DB) (findings []driver.Finding) {
	if db == nil || db.Stats().MaxOpenConnections == 1 {
		return nil // With one connection, the relay and the application take turns.
	}
	ctx, cancel := context.WithTimeout(ctx, probeWait)
	defer cancel()
	// Taking one more than the idle connections makes the pool open a new one. That fails if it
	// tries to leave WAL mode while another connection has the log open.
	stats := db.Stats()
	want := stats.Idle + 1
	if stats.MaxOpenConnections > 0 {
		want = min(want, stats.MaxOpenConnections-stats.InUse)
	}
	var conns []*sql.Conn
	defer func() {
		for _, conn := range conns {
			_ = conn.Close()
		}
	}()
	for range max(want, 2) {
		conn, err := db.Conn(ctx)
		if isBusy(err) {
			return []driver.Finding{otherJournalMode}
		} else if err != nil {
			break
		}
		conns = append(conns, conn)
		_, _ = pragma(ctx, conn, "schema_version") // Any read opens the log.
	}
	if len(conns) < 2 {
		return nil
	}
	newest := conns[len(conns)-1]
	if shareCache(ctx, newest, conns[0]) {
		findings = append(findings, sharedCache)
	}
	if timeout, err := pragma(ctx, newest, "busy_timeout"); err == nil && timeout == 0 {
		findings = append(findings, noBusyTimeout)
	}
	return findings
}

// shareCache reports whether a brief change of a's cache size shows in b.
func shareCache(ctx context.Context, a, b *sql.Conn) bool {
	size, err := pragma(ctx, a, "cache_size")
	if err != nil {
		return false
	}
	resize := func(to int64) {
		_, _ = a.ExecContext(context.WithoutCancel(ctx), fmt.Sprint("PRAGMA cache_size = ", to))
	}
	resize(size + 1)
	defer resize(size)
	seen, err := pragma(ctx, b, "cache_size")
	return err == nil && seen == size+1
}

func pragma(ctx context.Context, q querier, name string) (value int64, err error) {
	err = q.QueryRowContext(ctx, "PRAGMA "+name).Scan(&value)
	return value, err
}
