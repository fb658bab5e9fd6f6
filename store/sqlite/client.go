package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/db/sqlite/sqlitefile"
	"github.com/postrider/postrider/outbox"
)

// client owns or borrows the connections to the file, and runs transactions on them.
type client struct {
	fullAt    atomic.Pointer[time.Time] // when a write last lacked space
	freeSpace func(file string) (bytes uint64, known bool)

	cfg      Config
	expanded sync.Map // SQL text with the names in double braces → with the real ones
	mu       sync.Mutex
	pool     *pool // nil before the first use and after Close
	closed   bool
	files    int   // counts the files and the histories that were met: see identity
	highest  int64 // the outbox's sequence, as last seen
	// checked is when the file was last found free of other SQLite libraries, and
	// unsafe is set for good once it was not.
	checked time.Time
	unsafe  error
	// For Config.DB: the file's name once it is known, and the turn to write.
	borrowedFile atomic.Pointer[string]
	writing      chan struct{}
	retries      atomic.Int64
}

// pool holds the connections to one file.
type pool struct {
	write, read *sql.DB
	resolve     *sql.DB // for the operators' queries, however slow
	file        os.FileInfo
}

func (p *pool) close() error { return errors.Join(p.write.Close(), p.read.Close(), p.resolve.Close()) }

// connections returns the pool for the file that now has the configured name.
//
// A file that was restored by renaming a copy over it leaves open connections
// at the old one, which has no name any more: reads would find old events for
// ever and settles would be lost. So every call compares, which costs a
// microsecond.
//
// With Config.DB the pool is empty: the application decides which file is open.
func (db *client) connections() (*pool, error) {
	if db.cfg.DB != nil {
		db.mu.Lock()
		defer db.mu.Unlock()
		if db.closed {
			return nil, errClosed
		}
		if db.borrowedFile.Load() != nil {
			if err := db.checkLibraries(); err != nil {
				return nil, err
			}
		}
		return &pool{}, nil
	}
	name := db.file()
	file, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.closed {
		return nil, errClosed
	}
	same := db.pool != nil && os.SameFile(db.pool.file, file)
	if !same {
		db.checked = time.Time{}
	}
	if err := db.checkLibraries(); err != nil {
		return nil, err
	}
	if same {
		return db.pool, nil
	}
	if db.pool != nil {
		db.pool.close() //nolint:errcheck // nothing of the old file is of use
		db.pool = nil
		db.files++
		db.highest = 0
	}
	p := &pool{file: file}
	if p.write, err = connect(name, db.cfg.BusyTimeout, false); err != nil {
		return nil, err
	}
	if p.read, err = connect(name, db.cfg.BusyTimeout, true); err != nil {
		p.write.Close() //nolint:errcheck // not connected yet
		return nil, err
	}
	if p.resolve, err = connect(name, db.cfg.BusyTimeout, true); err != nil {
		errors.Join(p.write.Close(), p.read.Close()) //nolint:errcheck // not connected yet
		return nil, err
	}
	db.pool = p
	return p, nil
}

// checkEvery is how often a store that is in use looks for another SQLite library: an
// application's pool may open the file at any time.
const checkEvery = time.Second

// checkLibraries refuses a file that another SQLite library has open in this process. The
// caller holds db.mu.
func (db *client) checkLibraries() error {
	if db.unsafe == nil && time.Since(db.checked) >= checkEvery {
		check, hint := sqlitefile.Check,
			"give the store the application's *sql.DB as sqlite.Config.DB instead of a URL, or run the relay in its own process"
		if db.cfg.DB != nil {
			check, hint = sqlitefile.CheckBoth, "open the file with one driver only: pass the *sql.DB that the application itself writes with"
		}
		if err := check(db.file()); err != nil {
			db.unsafe = errclass.Misconfigured(errclass.Hint(err, hint))
		}
		db.checked = time.Now()
	}
	return db.unsafe
}

func connect(name string, busy time.Duration, readOnly bool) (*sql.DB, error) {
	connector, err := sqlite.NewConnector(dataSource(name, busy, readOnly))
	if err != nil {
		return nil, fmt.Errorf("data source name: %w", err)
	}
	db := sql.OpenDB(connector)
	conns := 1
	if readOnly {
		conns = 4 // three of the relay's calls at once, and the bell
	}
	db.SetMaxOpenConns(conns)
	db.SetMaxIdleConns(conns)
	return db, nil
}

// dataSource makes the name under which each connection is opened, so that
// each has the same settings:
//
//   - mode=rw: a mistyped name is an error and not a new, empty database
//   - busy_timeout first: changing to WAL may already have to wait
//   - synchronous: set again before each write, see write
//   - journal_size_limit: a log that grew in a bulk load is cut again
//   - defensive, trusted_schema: a damaged or hostile file runs no code here
func dataSource(name string, busy time.Duration, readOnly bool) string {
	q := url.Values{
		"mode":       {"rw"},
		"_defensive": {"1"},
		"_error_rc":  {"1"},
		"_pragma": {
			"busy_timeout(" + strconv.FormatInt(busy.Milliseconds(), 10) + ")",
			"journal_mode(WAL)",
			"synchronous(NORMAL)",
			"journal_size_limit(67108864)",
			"trusted_schema(0)",
		},
	}
	if readOnly {
		q.Set("_query_only", "1")
	}
	return sqlitefile.DataSource(name, q)
}

// read runs f in one snapshot.
func (db *client) read(ctx context.Context, f func(tx transaction) error) error {
	return db.retry(ctx, func(p *pool) error { return db.snapshot(ctx, p.read, f) })
}

// snapshot runs f in one read transaction on readers. With Config.DB it uses that pool, with
// the settings in needs.
func (db *client) snapshot(ctx context.Context, readers *sql.DB, f func(tx transaction) error, needs ...minimum) error {
	if db.cfg.DB != nil {
		return db.borrow(ctx, "BEGIN DEFERRED", f, needs...)
	}
	tx, err := readers.BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // a reader has nothing to keep
	return f(tx)
}

// write runs f in a transaction that has the write lock from its first
// statement on. f may run several times and must not leave traces outside tx.
//
// With durable the commit is on the disk when write returns. Without, a power
// cut may undo it, though never half of it: WAL with synchronous=NORMAL.
// synchronous cannot be changed inside a transaction, so it is set before each.
func (db *client) write(ctx context.Context, durable bool, f func(tx transaction) error) error {
	level := "PRAGMA synchronous = NORMAL"
	if durable {
		level = "PRAGMA synchronous = FULL"
	}
	checked := func(tx transaction) error { return db.withinRoom(ctx, tx, f) }
	return db.retry(ctx, func(p *pool) error {
		if db.cfg.DB != nil {
			return db.borrowToWrite(ctx, durable, checked)
		}
		conn, err := p.write.Conn(ctx)
		if err != nil {
			return err
		}
		defer conn.Close() //nolint:errcheck // back to the pool
		if _, err := conn.ExecContext(ctx, level); err != nil {
			return err
		}
		tx, err := conn.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback() //nolint:errcheck // after Commit it does nothing
		if err := checked(tx); err != nil {
			return err
		}
		return tx.Commit()
	})
}

// execDurably runs one statement in a durable transaction of its own.
func (db *client) execDurably(ctx context.Context, query string, args ...any) error {
	return db.write(ctx, true, func(tx transaction) error {
		_, err := tx.ExecContext(ctx, db.sql(query), args...)
		return err
	})
}

// tries bounds how often a busy file is tried; each try has the whole busy
// timeout. Some locks do not wait for that timeout at all (a change to WAL, a
// recovery, a snapshot that another writer overtook), hence also the pause.
const tries = 6

func (db *client) retry(ctx context.Context, f func(*pool) error) error {
	for try := 1; ; try++ {
		p, err := db.connections()
		if err != nil {
			return err
		}
		err = f(p)
		if isFull(err) && try == 1 {
			db.fullAt.Store(new(time.Now()))
			db.checkpoint(ctx, p)
			continue
		}
		if err == nil || !isBusy(err) || try == tries {
			return err
		}
		db.retries.Add(1)
		if !xtime.Sleep(ctx, time.Duration(try*try)*5*time.Millisecond) {
			return err
		}
	}
}

func isBusy(err error) bool {
	code := errorCode(err) & 0xff // the low byte, whatever kind of busy it is
	return code == sqlite3.SQLITE_BUSY || code == sqlite3.SQLITE_LOCKED
}

func errorCode(err error) int {
	if e, ok := errors.AsType[*sqlite.Error](err); ok {
		return e.Code()
	}
	return foreignCode(err)
}

// explain adds the table and the file to an error, and marks what retrying
// cannot heal.
func (db *client) explain(what string, err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%s %q in %s: %w", what, db.cfg.Names.Table, db.file(), err)
	if errors.Is(err, fs.ErrNotExist) {
		return errclass.Trouble(errclass.Hint(err, "the database file is gone; restore it, or stop the relay"), "database: missing file")
	}
	if isFull(err) {
		return errclass.Trouble(errclass.Hint(err, spaceHint(err)), "database: no space left")
	}
	switch errorCode(err) & 0xff {
	case sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED:
		return errclass.Trouble(errclass.Hint(err, "look for a program that keeps a transaction open on the file"), "database: locked")
	case sqlite3.SQLITE_READONLY, sqlite3.SQLITE_PERM, sqlite3.SQLITE_CANTOPEN:
		return errclass.Trouble(errclass.Hint(err, "the relay must be able to write the file and its folder"), "database: missing right")
	case sqlite3.SQLITE_IOERR:
		return errclass.Hint(err, "check the disk's free space and the user's quota, and then the disk itself")
	case sqlite3.SQLITE_ERROR: // what SQL cannot do: nearly always a table that is not there
		return errclass.Trouble(errclass.Hint(err, `run "postrider migrate up"`), "database: statement refused")
	}
	return err
}

func (db *client) close() error {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.closed = true
	if db.pool == nil {
		return nil
	}
	// The last connection to close deletes the write-ahead log, which would lose the
	// other library's commits. The connections stay open instead.
	db.checked = time.Time{}
	if err := db.checkLibraries(); err != nil {
		db.pool = nil
		return db.explain("close outbox", err)
	}
	err := db.pool.close()
	db.pool = nil
	return err
}

var errClosed = errors.New("sqlite store closed")

// file is the name of the database file.
func (db *client) file() string {
	if db.cfg.DB == nil {
		return db.cfg.file()
	}
	if name := db.borrowedFile.Load(); name != nil {
		return *name
	}
	return "the application's database"
}

// sql fills the names of the tables into a statement.
func (db *client) sql(text string) string {
	if done, ok := db.expanded.Load(text); ok {
		return done.(string)
	}
	done := db.cfg.Names.Expand(outbox.SQLite, text)
	db.expanded.Store(text, done)
	return done
}

// Which history is this?
//
// A relay that remembers rows of one file must forget them when it comes to
// another: ids are small numbers and mean something else there. Two things
// betray a change:
//
//	the name leads to another file       a copy was renamed over it
//	the outbox's sequence is smaller     a backup was restored into the file,
//	                                     or the tables were made anew
//
// Each raises a counter that is part of the identity. A restore that is older
// and has grown past the sequence in the meantime stays unseen, and does no
// harm: each settle names event ids too, and each fetch probes the ids in flight.
func (db *client) identity() string {
	db.mu.Lock()
	defer db.mu.Unlock()
	name := db.file()
	if abs, err := filepath.Abs(name); err == nil {
		name = abs
	}
	return fmt.Sprintf("%s#%d", name, db.files)
}

// seen is the sequence that a snapshot begun from now on must at least have.
func (db *client) seen() int64 {
	db.mu.Lock()
	defer db.mu.Unlock()
	return db.highest
}

// witness looks at the sequence in the caller's snapshot. before is what seen
// returned before the snapshot began: two snapshots at once may well be read
// in the wrong order.
func (db *client) witness(ctx context.Context, tx transaction, before int64) (int64, error) {
	seq, err := db.sequence(ctx, tx)
	if err != nil {
		return 0, err
	}
	db.mu.Lock()
	defer db.mu.Unlock()
	if seq < before {
		db.files++
		db.highest = seq
	}
	db.highest = max(db.highest, seq)
	return seq, nil
}

type querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// sequence is the highest id that was ever drawn, 0 before the first.
func (db *client) sequence(ctx context.Context, q querier) (int64, error) {
	var seq int64
	err := q.QueryRowContext(ctx, selectSequence, db.cfg.Names.Table).Scan(&seq)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	return seq, err
}
