//go:build unix

package schema_test

import (
	"database/sql"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	driver "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/mysql"
	"github.com/postrider/postrider/store/postgres"
	"github.com/postrider/postrider/store/sqlite"
)

// database is an empty database of one dialect.
type database struct {
	*sql.DB
	dialect outbox.Dialect
	url     string
	store   func(outbox.Names) (postrider.Store, error)
	// columns lists all columns of all tables.
	columns string
	// server is set for MySQL and MariaDB.
	server *testenv.MySQLServer
}

func each(t *testing.T, test func(t *testing.T, open func() database)) {
	for name, open := range map[string]func(*testing.T) database{"postgres": openPostgres, "mariadb": openMariaDB, "sqlite": openSQLite} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, func() database {
				d := open(t)
				t.Cleanup(func() { d.Close() })
				return d
			})
		})
	}
}

func openPostgres(t *testing.T) database {
	url := testenv.Postgres(t).Database(t)
	db, err := sql.Open("pgx", url)
	testutil.Must(t, err)
	return database{
		db, outbox.Postgres, url, func(n outbox.Names) (postrider.Store, error) {
			return postgres.New(postgres.Config{URL: url, Names: n})
		},
		`SELECT table_name, column_name, data_type FROM information_schema.columns WHERE table_schema = 'public' ORDER BY 1, 2`,
		nil,
	}
}

func openMariaDB(t *testing.T) database { return openOn(t, testenv.MariaDB(t)) }

func openOn(t *testing.T, server *testenv.MySQLServer) database {
	d := connectMySQL(t, server.Database(t))
	d.server = server
	return d
}

func connectMySQL(t *testing.T, url string) database {
	cfg, err := mysql.ParseURL(url)
	testutil.Must(t, err)
	cfg.MultiStatements = true
	connector, err := driver.NewConnector(cfg)
	testutil.Must(t, err)
	return database{
		sql.OpenDB(connector), outbox.MySQL, url, func(n outbox.Names) (postrider.Store, error) { return mysql.New(mysql.Config{URL: url, Names: n}) },
		`SELECT TABLE_NAME, COLUMN_NAME, COLUMN_TYPE, COALESCE(COLLATION_NAME, '') FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE() ORDER BY 1, 2`,
		nil,
	}
}

func openSQLite(t *testing.T) database {
	file := filepath.Join(t.TempDir(), "app.db")
	testutil.Must(t, os.WriteFile(file, nil, 0o600))
	db, err := sql.Open("sqlite", file)
	testutil.Must(t, err)
	return database{
		db, outbox.SQLite, "sqlite:" + file, func(n outbox.Names) (postrider.Store, error) { return sqlite.New(sqlite.Config{URL: file, Names: n}) },
		`SELECT m.name, coalesce(p.name, ''), coalesce(p.type, '') FROM sqlite_master m LEFT JOIN pragma_table_info(m.name) p ORDER BY 1, 2`,
		nil,
	}
}

func (d database) migrate(t *testing.T, names outbox.Names) error {
	store, err := d.store(names)
	if err != nil {
		return err
	}
	defer store.Close()
	return store.Migrate(t.Context())
}

func (d database) rows(t *testing.T, query string) string {
	t.Helper()
	rows, err := schema.SQL{Conn: d.DB}.Query(t.Context(), query)
	testutil.Must(t, err)
	return fmt.Sprint(rows)
}

func (d database) exec(t *testing.T, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := d.ExecContext(t.Context(), statement)
		testutil.Must(t, err)
	}
}

func (d database) describe(t *testing.T) string {
	t.Helper()
	var indexes string
	if d.dialect == outbox.MySQL {
		indexes = d.rows(t, `SELECT TABLE_NAME, INDEX_NAME, COLUMN_NAME FROM information_schema.STATISTICS
			WHERE TABLE_SCHEMA = DATABASE() ORDER BY 1, 2, SEQ_IN_INDEX`)
	}
	return d.rows(t, d.columns) + indexes + d.rows(t, "SELECT version FROM outbox_schema ORDER BY 1") +
		d.rows(t, "SELECT version, (SELECT count(*) FROM outbox_lane) FROM outbox_version WHERE version < 1000")
}

func TestUp_IsInterchangeableWithTheCommand(t *testing.T) {
	t.Parallel()
	program := testenv.Command(t)
	each(t, func(t *testing.T, open func() database) {
		command := func(d database, verb string) {
			if out, err := exec.Command(program, "migrate", verb, "--database", d.url).CombinedOutput(); err != nil {
				t.Errorf("postrider migrate %s: %v\n%s", verb, err, out)
			}
		}
		migrate := func(d database) {
			if err := d.migrate(t, outbox.Names{}); err != nil {
				t.Error(err)
			}
		}
		theirs, ours := open(), open()
		command(theirs, "up")
		want := theirs.describe(t)
		same := func(when string, d database) {
			if got := d.describe(t); got != want {
				t.Errorf("%s:\n got %s\nwant %s", when, got, want)
			}
		}
		migrate(theirs)
		same("Migrate after the command", theirs)
		migrate(ours)
		same("Migrate", ours)
		command(ours, "status")
		command(ours, "up")
		same("the command after Migrate", ours)
		command(ours, "down")
		if left := ours.rows(t, ours.columns); strings.Contains(left, "outbox") {
			t.Errorf("left after down: %s", left)
		}
		var all sync.WaitGroup
		all.Go(func() { command(ours, "up") })
		for range 3 {
			all.Go(func() { migrate(ours) })
		}
		all.Wait()
		same("both at once", ours)
	})
}

func TestUp_UpgradesAndKeepsEvents(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, open func() database) {
		d := open()
		testutil.Must(t, d.migrate(t, outbox.Names{}))
		want := d.describe(t)
		// Go back to the first four migrations, which are the tables of the first release.
		dir, err := outbox.Migrations(d.dialect, outbox.Names{}, outbox.MigrationOptions{})
		testutil.Must(t, err)
		files, err := fs.Glob(dir, "*.sql")
		testutil.Must(t, err)
		for _, file := range slices.Backward(files[4:]) {
			text, err := fs.ReadFile(dir, file)
			testutil.Must(t, err)
			_, down, _ := strings.Cut(string(text), "-- +goose Down")
			d.exec(t, strings.TrimSpace(down))
		}
		d.exec(t, "DELETE FROM outbox_schema WHERE version > 4", "INSERT INTO outbox (topic) VALUES ('orders')")
		testutil.Must(t, d.migrate(t, outbox.Names{}))
		if got, events := d.describe(t), d.rows(t, "SELECT count(*) FROM outbox"); got != want || events != "[[1]]" {
			t.Errorf("%s events in\n%s\nwant one in\n%s", events, got, want)
		}

		// A second outbox shares the inbox.
		testutil.Must(t, d.migrate(t, outbox.Names{Prefix: "second"}))
		if got := d.rows(t, "SELECT version FROM second_schema WHERE version < 4 ORDER BY 1"); got != "[[0] [1] [3]]" {
			t.Errorf("record of the second outbox: %s", got)
		}
	})
}

func TestUp_ContinuesAfterAnotherTool(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, open func() database) {
		d := open()
		var script strings.Builder
		testutil.Must(t, outbox.Print(&script, outbox.FormatAtlas, d.dialect, outbox.Names{}, outbox.MigrationOptions{}))
		firstRelease, _, _ := strings.Cut(script.String(), "-- file: 00005_")
		d.exec(t, strings.TrimSpace(firstRelease), "INSERT INTO outbox (topic) VALUES ('t')")
		testutil.Must(t, d.migrate(t, outbox.Names{}))
		if got, want := d.rows(t, "SELECT version, topic FROM outbox_version, outbox"), fmt.Sprintf("[[%d t]]", outbox.SchemaVersion); got != want {
			t.Errorf("version and event: %s, want %s", got, want)
		}
	})
}

func TestUp_LeavesForeignTablesAlone(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, open func() database) {
		d := open()
		for _, c := range []struct {
			tables []string
			want   string
		}{
			{[]string{"outbox"}, "not a Postrider table"},
			{[]string{"inbox"}, "not a Postrider inbox"},
			{[]string{"outbox", "outbox_version"}, "not a Postrider table"},
			{[]string{"outbox", "outbox_version", "outbox_schema"}, "not a Postrider table"},
		} {
			for _, table := range c.tables {
				d.exec(t, "CREATE TABLE "+table+" (version integer)")
			}
			before := d.rows(t, d.columns)
			if err := d.migrate(t, outbox.Names{}); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("with %v: got %v, want %q", c.tables, err, c.want)
			}
			if after := d.rows(t, d.columns); after != before {
				t.Errorf("with %v: the tables were changed to %s", c.tables, after)
			}
			for _, table := range slices.Backward(c.tables) {
				d.exec(t, "DROP TABLE "+table)
			}
		}
	})
}

func TestUp_DoesNotTakeAnApplicationsTableForAnotherToolsOutbox(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, open func() database) {
		d := open()
		testutil.Must(t, d.migrate(t, outbox.Names{}))
		d.exec(t, "DROP TABLE outbox_schema", "CREATE TABLE orders (id integer)")
		if err := d.migrate(t, outbox.Names{Prefix: "outbox", Table: "orders"}); err == nil || !strings.Contains(err.Error(), `"orders" exists and is not`) {
			t.Errorf("got %v, want a refusal of the table", err)
		}
	})
}

func TestUp_DoesNotTakeAnApplicationsTableForALaterMigration(t *testing.T) {
	t.Parallel()
	for _, d := range []database{openPostgres(t), openSQLite(t)} {
		t.Cleanup(func() { d.Close() })
		d.exec(t, "CREATE TABLE outbox_audit (id integer)")
		if err := d.migrate(t, outbox.Names{}); err == nil || !strings.Contains(err.Error(), "outbox_audit") {
			t.Errorf("%s: got %v, want an error that names the table", d.dialect, err)
		}
		d.exec(t, "DROP TABLE outbox_audit")
		testutil.Must(t, d.migrate(t, outbox.Names{}))
		d.exec(t, "SELECT 1 FROM outbox_operation, outbox_audit")
	}
}

func TestUp_RefusesAnEmptiedRecord(t *testing.T) {
	t.Parallel()
	d := openSQLite(t)
	t.Cleanup(func() { d.Close() })
	testutil.Must(t, d.migrate(t, outbox.Names{}))
	d.exec(t, "DELETE FROM outbox_schema")
	if err := d.migrate(t, outbox.Names{}); err == nil || !strings.Contains(err.Error(), "records no migration") {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestUp_OutboxesThatStartTogetherShareTheInbox(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, open func() database) {
		d := open()
		var all sync.WaitGroup
		for _, prefix := range []string{"outbox", "mail", "reports"} {
			all.Go(func() {
				if err := d.migrate(t, outbox.Names{Prefix: prefix}); err != nil {
					t.Errorf("prefix %s: %v", prefix, err)
				}
			})
		}
		all.Wait()
		const creators = `SELECT count(*) FROM (SELECT version FROM outbox_schema UNION ALL SELECT version FROM mail_schema
			UNION ALL SELECT version FROM reports_schema) AS records WHERE version = 2`
		if got := d.rows(t, creators); got != "[[1]]" {
			t.Errorf("%s outboxes have created the inbox, want one", got)
		}
	})
}

// stopAt leaves a database as a run does that was killed in a migration. Only MySQL keeps a part of that migration.
func (d database) stopAt(t *testing.T, version int) {
	t.Helper()
	all, err := schema.Load(d.dialect, outbox.Names{}, outbox.MigrationOptions{})
	testutil.Must(t, err)
	d.exec(t, "CREATE TABLE outbox_schema (version bigint PRIMARY KEY, applied_at "+sqldialect.For(d.dialect).AppliedAt+")",
		"INSERT INTO outbox_schema (version) VALUES (0)")
	for _, m := range all {
		if m.Version < version {
			d.exec(t, m.Up, fmt.Sprintf("INSERT INTO outbox_schema (version) VALUES (%d)", m.Version))
		} else if m.Version == version && d.dialect == outbox.MySQL {
			d.exec(t, firstTable.FindString(m.Up))
		}
	}
}

var firstTable = regexp.MustCompile(`(?ms)^CREATE TABLE .*?;$`)

func TestUp_FinishesAnInterruptedRun(t *testing.T) {
	t.Parallel()
	program := testenv.Command(t)
	each(t, func(t *testing.T, open func() database) {
		whole := open()
		testutil.Must(t, whole.migrate(t, outbox.Names{}))
		want := whole.describe(t)
		for _, version := range []int{1, schema.InboxVersion, 12} {
			t.Run(fmt.Sprint("migration ", version), func(t *testing.T) {
				if version != schema.InboxVersion {
					tier.Full(t)
				}
				library, command := open(), open()
				library.stopAt(t, version)
				testutil.Must(t, library.migrate(t, outbox.Names{}))
				command.stopAt(t, version)
				if out, err := exec.Command(program, "migrate", "up", "--database", command.url).CombinedOutput(); err != nil {
					t.Fatalf("%v\n%s", err, out)
				}
				for name, d := range map[string]database{"Migrate": library, "the command": command} {
					if got := d.describe(t); got != want {
						t.Errorf("%s left\n%s\nwant\n%s", name, got, want)
					}
				}
			})
		}
	})
}
