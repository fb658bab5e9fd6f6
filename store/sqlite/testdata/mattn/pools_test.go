package mattn

import (
	"database/sql"
	"database/sql/driver"
	"errors"
	"strings"
	"testing"

	"github.com/mattn/go-sqlite3"

	"github.com/postrider/postrider/internal/db/sqlite/sqlitefile"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/adopted"
	"github.com/postrider/postrider/store/sqlite"
)

// The driver "traced" wraps mattn's, as a tracing library does. It also supplies octet_length,
// which adopted tables need and a system library before SQLite 3.43 lacks.
func init() {
	sql.Register("traced", struct{ driver.Driver }{&sqlite3.SQLiteDriver{ConnectHook: func(c *sqlite3.SQLiteConn) error {
		return c.RegisterFunc("octet_length", func(value []byte) int { return len(value) }, true)
	}}})
}

func TestSettingsThatFailTheApplicationAreReported(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		driver, options string
		conns           int
		hint            string
	}{
		{"sqlite3", "", 0, ""},
		{"sqlite3", "_journal_mode=WAL", 2, ""},
		{"sqlite3", "cache=shared", 1, ""},
		{"sqlite3", "cache=shared", 0, "cache=shared"},
		{"traced", "cache=shared&_journal_mode=WAL", 2, "cache=shared"},
		{"sqlite3", "cache=shared&_journal_mode=DELETE", 0, "cache=shared"},
		{"sqlite3", "_journal_mode=DELETE", 0, "WAL"},
		{"sqlite3", "_journal=TRUNCATE", 2, "WAL"},
		{"sqlite3", "_busy_timeout=0", 0, "busy_timeout"},
		{"sqlite", "_pragma=busy_timeout(5000)", 0, ""},
		{"sqlite", "_pragma=busy_timeout(5000)&cache=shared", 0, "cache=shared"},
		{"sqlite", "_pragma=busy_timeout(5000)&_pragma=journal_mode(DELETE)", 0, "WAL"},
	} {
		db := connect(t, c.driver, "file:"+newFile(t)+"?"+c.options)
		db.SetMaxOpenConns(c.conns)
		size := value(t, db, "PRAGMA cache_size")
		server, err := newStore(t, sqlite.Config{DB: db}).Open(t.Context())
		must(t, err)
		hints := ""
		for _, f := range server.Findings {
			hints += f.Hint
		}
		if !strings.Contains(hints, c.hint) || c.hint == "" && hints != "" {
			t.Errorf("%+v: found %v", c, server.Findings)
		}
		if got := value(t, db, "PRAGMA cache_size"); got != size || db.Stats().InUse != 0 {
			t.Errorf("%+v: cache size %s, was %s; %d connections in use", c, got, size, db.Stats().InUse)
		}
	}
}

func TestAnAdoptedTableNeedsOneLibraryForBothPools(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		own, theirs string // an empty driver stands for Config.URL
		refused     bool
	}{
		{"", "sqlite3", true},
		{"", "traced", true},
		{"sqlite3", "sqlite", true},
		{"sqlite", "sqlite3", true},
		{"", "sqlite", false},
		{"traced", "traced", false},
		{"sqlite3", "traced", false},
	} {
		name := newFile(t)
		setup := connect(t, "sqlite3", name)
		exec(t, setup, "CREATE TABLE events (id INTEGER PRIMARY KEY AUTOINCREMENT, topic TEXT, payload TEXT, sent_at TEXT)")
		must(t, setup.Close())
		own, theirs := sqlite.Config{URL: name}, connect(t, c.theirs, name)
		if c.own != "" {
			own = sqlite.Config{DB: connect(t, c.own, name)}
		}
		s, err := adopted.New(adopted.Config{
			Own: newStore(t, own), DB: theirs, Dialect: outbox.SQLite, Database: "shop", Table: "events",
			Mapping: adopted.Mapping{ID: "id", Topic: "topic", Payload: "payload", Sent: adopted.Sent{Column: "sent_at"}},
		})
		must(t, err)
		_, err = s.Open(t.Context())
		if !c.refused {
			must(t, err)
		} else if opened := theirs.Stats().OpenConnections; !errors.Is(err, sqlitefile.ErrOtherLibrary) || !relay.IsMisconfigured(err) || opened > 0 {
			t.Errorf("%+v: %v, after opening %d connections", c, err, opened)
		}
		must(t, s.Close())
	}
}
