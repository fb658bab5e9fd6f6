package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func TestMain(m *testing.M) {
	testenv.OwnServers() // floors and tailing wait for all transactions of a server
	os.Exit(leaktest.Run(m))
}

var must = testutil.Must

func eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	for began := time.Now(); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Since(began) > storetest.Patience {
			t.Fatalf("%s: not within %v", what, storetest.Patience)
		}
	}
}

// servers are the two that every test here runs on.
var servers = map[string]func(testing.TB) *testenv.MySQLServer{"MariaDB": testenv.MariaDB, "MySQL": testenv.MySQL}

// skipVariation leaves a test on the named server to the full tier, unless inCI names the server. A
// run that selects a version of MySQL is about that version, so there MySQL is no variation.
func skipVariation(t *testing.T, server, inCI string) {
	t.Helper()
	selected := server == "MySQL" && os.Getenv("POSTRIDER_TEST_MYSQL_VERSION") != ""
	if !selected && !strings.Contains(inCI, server) {
		tier.Full(t)
	}
}

// onBoth runs a test on MariaDB, which makes tables faster, and in the full tier on MySQL.
func onBoth(t *testing.T, test func(t *testing.T, d *database)) {
	t.Helper()
	onBothWith(t, "MariaDB", test)
}

// onBothWith runs a test on both servers. CI runs it on those that inCI names.
func onBothWith(t *testing.T, inCI string, test func(t *testing.T, d *database)) {
	t.Helper()
	t.Parallel()
	for name, server := range servers {
		t.Run(name, func(t *testing.T) {
			skipVariation(t, name, inCI)
			t.Parallel()
			test(t, newDatabase(t, server(t)))
		})
	}
}

// database is a database with users that own nothing; the administrator looks into the
// tables.
type database struct {
	server                 *testenv.MySQLServer
	name                   string
	db                     *sql.DB
	relayUser, writer, mon string
	prefixes               atomic.Int64

	mu   sync.Mutex
	free []outbox.Names // outboxes that a test has left empty
}

func newDatabase(t testing.TB, server *testenv.MySQLServer) *database {
	t.Helper()
	admin := server.Database(t)
	u, err := url.Parse(admin)
	must(t, err)
	d := &database{server: server, name: strings.TrimPrefix(u.Path, "/"), relayUser: server.User(t), writer: server.User(t), mon: server.User(t)}
	d.db = openDB(t, admin)
	return d
}

// openDB connects as an application does, but that several statements may be run at
// once.
func openDB(t testing.TB, url string) *sql.DB {
	t.Helper()
	cfg, err := ParseURL(url)
	must(t, err)
	cfg.MultiStatements, cfg.InterpolateParams, cfg.Logger = true, true, &mysql.NopLogger{}
	strict := strings.HasPrefix(testenv.MySQLVersion(), "8.0.") // before 8.0.24, the default sql_mode refuses DDL on our tables

	if err := (mysqlurl.Session{Strict: strict, Migrates: true}).Apply(cfg); err != nil { // for the servers with unusual settings
		t.Fatal(err)
	}
	db, err := sql.Open("mysql", cfg.FormatDSN())
	must(t, err)
	t.Cleanup(func() { db.Close() })
	return db
}

// setup is an outbox beside others in one database, with the rights of Grants.
type setup struct {
	*database
	names outbox.Names
	storetest.SQL
	change []func(*Config)
}

// An outbox with default names is used again by the next test: these servers take
// long to make a table.
func newSetup(t testing.TB, d *database, names outbox.Names, change ...func(*Config)) *setup {
	t.Helper()
	again := names == (outbox.Names{})
	if again {
		if s := d.used(); s != nil {
			s.change = change
			t.Cleanup(func() { s.leave(t) })
			return s
		}
	}
	if names.Prefix == "" {
		names.Prefix = fmt.Sprintf("case_%d", d.prefixes.Add(1))
	}
	names = names.WithDefaults(outbox.MySQL)
	s := &setup{database: d, names: names, SQL: storetest.SQL{DB: d.db, Dialect: outbox.MySQL, Names: names}, change: change}
	var script strings.Builder
	must(t, outbox.Print(&script, outbox.FormatSQL, outbox.MySQL, names, outbox.MigrationOptions{}))
	script.WriteString(strings.Join(Grants(names, Roles{Writer: d.writer, Relay: d.relayUser, Monitor: d.mon}), ";\n"))
	if _, err := d.db.ExecContext(t.Context(), script.String()); err != nil {
		t.Fatal(err)
	}
	if again {
		t.Cleanup(func() { s.leave(t) })
	}
	return s
}

// used returns an outbox that another test has left, or nil.
func (d *database) used() *setup {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.free) == 0 {
		return nil
	}
	names := d.free[len(d.free)-1]
	d.free = d.free[:len(d.free)-1]
	return &setup{database: d, names: names, SQL: storetest.SQL{DB: d.db, Dialect: outbox.MySQL, Names: names}}
}

// leave empties an outbox for the next test.
func (s *setup) leave(t testing.TB) {
	if t.Failed() {
		return // somebody may still use it
	}
	for _, statement := range []string{
		"DELETE FROM {{outbox}}", "DELETE FROM {{delivered}}", "DELETE FROM {{dead}}", "DELETE FROM {{relay}}", "DELETE FROM {{control}}",
		"UPDATE {{lane}} SET owner = NULL, epoch = 0", "DELETE FROM {{outbox_release}}", "DELETE FROM {{outbox_condition}}", "DELETE FROM {{outbox_place}}",
	} {
		if _, err := s.DB.ExecContext(context.Background(), s.names.Expand(outbox.MySQL, statement)); err != nil {
			t.Errorf("%s: %v", statement, err)
			return
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, s.names)
}

// store makes a Store without opening it.
func (s *setup) store(t testing.TB, change ...func(*Config)) *Store {
	t.Helper()
	c := Config{URL: s.server.URL(s.relayUser, s.database.name), Names: s.names}
	c.ConnectTimeout, c.StatementTimeout, c.PublishTimeout = storetest.Patience, storetest.Patience, storetest.Patience
	for _, f := range append(append([]func(*Config){}, s.change...), change...) {
		f(&c)
	}
	store, err := New(c)
	must(t, err)
	t.Cleanup(func() { store.Close() })
	return store
}

func (s *setup) open(t testing.TB, change ...func(*Config)) *Store {
	t.Helper()
	store := s.store(t, change...)
	if _, err := store.Open(t.Context()); err != nil {
		t.Fatalf("open: %v", err)
	}
	return store
}

// harness is the setup as the suite wants it.
func (s *setup) harness() storetest.Harness {
	return storetest.Harness{
		Connect: func(t testing.TB) storeapi.Store {
			store := s.open(t)
			store.waker.lastEvent.Store(new(time.Now())) // the suite expects wake-ups, which an idle outbox does not get
			return store
		},
		Begin: s.Begin, Look: s.Look, Pause: s.Pause,
		Caps: storetest.Caps{
			Lanes: true, Writers: true, AnyKey: true, WithoutKeys: true, Probes: true, Floors: true, LockDead: s.LockDead, LockRow: s.LockRow,
			TellsCopies: true, RefuseCopies: s.RefuseCopies,
			Resolve: s.names.Expand(outbox.MySQL, "SELECT id, payload FROM {{outbox}} WHERE id IN "+askedIDs),
			NoRetention: func(t testing.TB) storeapi.Store {
				return s.open(t, func(c *Config) { c.Retention = NoRetention })
			},
			ShortRetention: func(t testing.TB) storeapi.Store {
				return s.open(t, func(c *Config) { c.Retention, c.DeadRetention = time.Second, time.Second })
			},
		},
	}
}
