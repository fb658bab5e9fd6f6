package plugins

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	driver "modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/db/sqlite/sqlitefile"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/sqlite"
)

// SQLite is the driver of SQLite.
var SQLite = SQLDriver{dialect: outbox.SQLite, Open: openSQLite, pool: poolSQLite, ownStore: newSQLite}

var sqliteDatabase = SQLite.complete(Database{
	Name:      "SQLite",
	Schemes:   []string{"sqlite"},
	CheckURL:  checkSQLite,
	Hint:      sqliteHint,
	NewBroker: newSQLInbox,
	Features:  []config.Feature{config.AdoptedTables},
	Refusals: map[config.Feature]string{
		config.ConnectionLimit: "SQLite has no server whose connections could run out (remove it)",
		config.DirectURL:       "SQLite has no pooler to go past",
		config.Doorbell:        "on is for PostgreSQL; on SQLite, a relay notices commits by itself",
		config.SchemaPatterns:  patternsNeedPostgres,
		config.Tail:            "SQLite has no log to tail (say poll)",
		GrantsCommand:          "SQLite has no roles and no grants: whoever may open the file may do everything",
	},
})

func newSQLite(d config.Database, s StoreOptions) (relay.Store, error) {
	text, err := d.Connect()
	if err != nil {
		return nil, err
	}
	cfg := sqlite.Config{
		URL:            text,
		Names:          NamesOf(d),
		Retention:      time.Duration(d.Retention),
		History:        sqlite.History(d.History),
		DeadRetention:  time.Duration(d.DeadRetention),
		PublishTimeout: s.PublishTimeout,
		// A beat stands still for a fifth of the lease in good health.
		GoneAfter: max(time.Minute, 3*s.Lease),
	}
	if d.Retention == 0 {
		cfg.Retention = -1
	}
	return sqlite.New(cfg)
}

func checkSQLite(text string) error {
	if file := sqliteFile(text); file == "" || file == ":memory:" {
		return errors.New("not the URL of a SQLite file (write sqlite:FILE)")
	}
	return nil
}

func poolSQLite(read func() (string, error), _ time.Duration, _ bool) (*sql.DB, error) {
	text, err := read()
	if err != nil {
		return nil, err
	}
	return openSQLite(text, false)
}

// openSQLite opens a file. Each transaction has the write lock from its start:
// one that begins as a reader fails when it comes to write. An unknown name is
// an error unless create says so; otherwise a mistyped name is an empty database.
func openSQLite(text string, create bool) (*sql.DB, error) {
	if err := checkSQLite(text); err != nil {
		return nil, err
	}
	file := sqliteFile(text)
	mode := "rw"
	if create {
		if err := checkLeftovers(file); err != nil {
			return nil, err
		}
		mode = "rwc"
	}
	query := url.Values{
		"mode":    {mode},
		"_pragma": {"busy_timeout(10000)", "journal_mode(WAL)", "trusted_schema(0)"},
	}
	connector, err := driver.NewConnector(sqlitefile.DataSource(file, query))
	if err != nil {
		return nil, fmt.Errorf("url: %w", err)
	}
	db := sql.OpenDB(patientConnector{connector})
	db.SetMaxOpenConns(1)
	return db, nil
}

// checkLeftovers refuses to create a database while a process has a removed one of that name open.
// The new database would share that one's WAL index, and its first commits could vanish. SQLite
// itself discards WAL files that no process uses.
func checkLeftovers(file string) error {
	missing := func() bool {
		_, err := os.Stat(file)
		return err != nil
	}
	// The last test is for a lock of a process that has just created the database.
	if inUse := missing() && isLocked(file+"-shm"); !inUse || !missing() {
		return nil
	}
	return relay.Hint(fmt.Errorf("%[1]s was removed, but a process still uses %[1]s-wal and %[1]s-shm, so a new database could lose its tables", file),
		"stop the relay and every other process that has the removed database open, then try again")
}

// patientConnector connects again while the file is busy. If two processes switch a new file to
// WAL at once, SQLite refuses one of them without waiting for its busy timeout.
type patientConnector struct{ sqldriver.Connector }

func (c patientConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, ConnectTimeout)
	defer cancel()
	for {
		conn, err := c.Connector.Connect(ctx)
		if refusal, ok := errors.AsType[*driver.Error](err); !ok || refusal.Code()&0xff != sqlite3.SQLITE_BUSY {
			return conn, err
		}
		if !xtime.Sleep(ctx, 10*time.Millisecond) {
			return nil, err
		}
	}
}

// sqliteFile is the file of sqlite:FILE or sqlite:///FILE.
func sqliteFile(text string) string {
	_, file, _ := strings.Cut(text, ":")
	return strings.TrimPrefix(file, "//")
}

// sqliteHint says what to do about an error of a SQLite file, or "".
func sqliteHint(text string, err error) string {
	file := sqliteFile(text)
	switch _, statErr := os.Stat(file); {
	case errors.Is(statErr, fs.ErrNotExist):
		if _, dirErr := os.Stat(filepath.Dir(file)); dirErr != nil {
			return "there is no folder " + filepath.Dir(file)
		}
		return `there is no such file: run "postrider migrate up" to make it, or correct its name`
	case strings.Contains(err.Error(), "not a database"):
		return "the file is no SQLite database"
	case strings.Contains(err.Error(), "no such table"):
		return `run "postrider migrate up", or name the tables with --table and --prefix`
	case strings.Contains(err.Error(), "readonly"):
		return "the file, or the folder that it lies in, cannot be written to"
	}
	return ""
}
