package sqlinbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/postrider/postrider/internal/conn/fileurl"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/db/sqlite/sqlitefile"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/relay"
)

type sqliteFile struct {
	consumer, insert string
	recordOnly       bool
	inbox            *inbox.Inbox
	// Names for check.
	table, applies string

	path string
	// opened is the file that the one connection has open. Who holds the
	// connection may read and write it.
	opened os.FileInfo
}

// openSQLite makes a pool of one connection: SQLite has one writer at a time.
// Each connection is opened with:
//
//   - mode=rw: a mistyped name is an error and not a new, empty database
//   - synchronous(FULL): accepted means on the disk
//   - busy_timeout: longer than other writers take, shorter than a publish
//     timeout, as a context does not end this wait
//   - foreign_keys: declared ones hold, as they do for the application
func (c Config) openSQLite(text string) (target, error) {
	name, query, _ := strings.Cut(fileurl.Path(strings.TrimPrefix(text, "sql+sqlite:")), "?")
	if name == "" || name == ":memory:" || strings.ContainsRune(name, 0) {
		return target{}, errURL
	}
	if _, _, err := split("?" + query); err != nil {
		return target{}, err
	}
	q := url.Values{
		"mode":      {"rw"},
		"_error_rc": {"1"},
		"_pragma":   {"busy_timeout(1000)", "synchronous(FULL)", "foreign_keys(1)"},
	}
	connector, err := sqlite.NewConnector(sqlitefile.DataSource(name, q))
	if err != nil {
		return target{}, errURL
	}
	box, err := inbox.New(outbox.SQLite, inbox.Config{Names: c.names()})
	if err != nil {
		return target{}, fmt.Errorf("sql inbox: %w", err)
	}
	db := sql.OpenDB(connector)
	db.SetMaxOpenConns(1)
	return target{db: db, dialect: &sqliteFile{
		consumer: c.Consumer, recordOnly: c.RecordOnly, inbox: box, table: c.Inbox, applies: c.Apply, path: name,
		insert: c.names().Expand(outbox.SQLite, "INSERT INTO {{schema}}."+sqldialect.SQLite.Quote(c.Apply)+
			" (topic, key, type, payload, headers, identity) VALUES (?, ?, ?, ?, ?, ?)"),
	}}, nil
}

func (s *sqliteFile) apply(ctx context.Context, _ *sql.DB, conn *sql.Conn, m *message, _ string) (string, error) {
	tx, err := conn.BeginTx(ctx, nil)
	if err != nil {
		return "", err
	}
	defer tx.Rollback() //nolint:errcheck // after Commit it does nothing
	_, err = s.inbox.Process(ctx, tx, s.consumer, inbox.Message{ID: m.identity}, func(ctx context.Context) error {
		if s.recordOnly {
			return nil
		}
		_, err := tx.ExecContext(ctx, s.insert, m.args()...)
		return err
	})
	if err != nil {
		return "", err
	}
	return "", tx.Commit()
}

// connect returns the one connection, to the file that now has the name. A
// database that was restored by renaming a copy over it would else get nothing:
// events would go to a file without a name, and be lost.
func (s *sqliteFile) connect(ctx context.Context, db *sql.DB) (*sql.Conn, error) {
	for {
		file, err := os.Stat(s.path)
		if err != nil {
			return nil, err
		}
		if db.Stats().OpenConnections == 0 {
			if err := sqlitefile.Check(s.path); err != nil {
				return nil, relay.Hint(err, "open the file with modernc.org/sqlite in the application, or run the relay in its own process")
			}
		}
		conn, err := db.Conn(ctx)
		if err != nil {
			return nil, err
		}
		if s.opened == nil || os.SameFile(s.opened, file) {
			s.opened = file
			return conn, nil
		}
		s.opened = nil
		discard(conn) // closes it for good
	}
}

// classify sorts by the result code. SQLite's text is kept only where it speaks
// of the file or the schema: RAISE and constraints may quote the event.
func (s *sqliteFile) classify(err error) error {
	lite, ok := errors.AsType[*sqlite.Error](err)
	if !ok {
		return relay.Unavailable(err)
	}
	return classifySQLite(lite.Code(), err)
}

func classifySQLite(code int, err error) error {
	switch code & 0xff { // the low byte, whatever kind of it
	case sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED, sqlite3.SQLITE_INTERRUPT:
		return errors.New("another writer holds the file's lock, or the call was interrupted")
	case sqlite3.SQLITE_CANTOPEN:
		return relay.Unavailable(relay.Hint(err, `there is no such file, or it cannot be opened: "postrider migrate up" makes it`))
	case sqlite3.SQLITE_READONLY, sqlite3.SQLITE_PERM, sqlite3.SQLITE_AUTH:
		return relay.Unavailable(relay.Hint(err, "the relay must be able to write the file and its folder"))
	case sqlite3.SQLITE_FULL:
		return relay.Unavailable(relay.Hint(err, "free disk space"))
	case sqlite3.SQLITE_ABORT, sqlite3.SQLITE_SCHEMA:
		return errors.New("the transaction was rolled back, or the schema changed during it")
	case sqlite3.SQLITE_ERROR:
		if schemaMistake.MatchString(err.Error()) {
			return relay.Unavailable(relay.Hint(err, `make the inbox with "postrider migrate up" in that database, and make or correct the table or view that the option apply names`))
		}
		fallthrough // for example malformed JSON
	case sqlite3.SQLITE_CONSTRAINT, sqlite3.SQLITE_MISMATCH, sqlite3.SQLITE_TOOBIG:
		return relay.Rejected(fmt.Errorf("refused: %s (%d)", sqlite.ErrorCodeString[code&0xff], code))
	}
	return relay.Unavailable(err) // the file, the disk, the memory or the library
}

// schemaMistake matches the texts of SQLITE_ERROR that every event would get.
var schemaMistake = regexp.MustCompile(`no such |has no column|cannot modify|\d values were supplied|\d values for \d+ columns|` +
	`ambiguous column name|foreign key mismatch|wrong number of arguments`)

func (s *sqliteFile) check(ctx context.Context, db *sql.DB) ([]relay.Finding, error) {
	var found []relay.Finding
	for name, hint := range map[string]string{
		s.table:   `run "postrider migrate up" with that database`,
		s.applies: "create it, or name another with the option apply",
	} {
		if name == s.applies && s.recordOnly {
			continue
		}
		var n int
		if err := db.QueryRowContext(ctx, `SELECT count(*) FROM main.sqlite_schema WHERE name = ? AND type IN ('table', 'view')`, name).Scan(&n); err != nil {
			return nil, err
		}
		if n == 0 {
			found = append(found, relay.Finding{Problem: fmt.Sprintf("there is no table or view %q", name), Hint: hint})
		}
	}
	return found, nil
}
