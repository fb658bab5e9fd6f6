//go:build unix

package schema_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/mysql"
	"github.com/postrider/postrider/store/postgres"
)

const fence = 1000

// printed returns the printed migrations up to schema version 5, and the later ones.
func (d database) printed(t *testing.T, format outbox.Format) (earlier, later string) {
	t.Helper()
	var script strings.Builder
	testutil.Must(t, outbox.Print(&script, format, d.dialect, outbox.Names{}, outbox.MigrationOptions{}))
	earlier, later, _ = strings.Cut(script.String(), "-- file: 00012_version6.sql")
	return strings.TrimSpace(earlier), strings.TrimSpace(later)
}

// atVersion5 creates the tables of schema version 5, and returns the script that upgrades them.
// It is the text that Atlas, Flyway and Liquibase run.
func (d database) atVersion5(t *testing.T) string {
	t.Helper()
	earlier, later := d.printed(t, outbox.FormatAtlas)
	d.exec(t, earlier)
	return later
}

func (d database) requireVersions(t *testing.T, want ...int) {
	t.Helper()
	got := strings.ReplaceAll(d.rows(t, "SELECT version FROM outbox_version ORDER BY 1"), "] [", " ")
	if got != fmt.Sprint([][]int{want}) {
		t.Fatalf("the version table has %s, want %v", got, want)
	}
}

func TestVersion6_PrintedMigrationsKeepALoneFenceAndTheReport(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, d database) {
		upgrade := d.atVersion5(t)
		topics := []string{"größe", naming.CopyTopic("größe", "a"), naming.CopyTopic("größe", "b"), "x@y"}
		d.exec(t, "UPDATE outbox_version SET version = 1000", "INSERT INTO outbox (topic) VALUES ('"+strings.Join(topics, "'), ('")+"')")
		reportsTopics := func() {
			t.Helper()
			report, err := sqlops.New(d.DB, d.dialect, outbox.Names{}).Monitor().Health(t.Context())
			var got []string
			for _, topic := range report.Topics {
				got = append(got, topic.Topic)
			}
			if err != nil || !slices.Equal(slices.Sorted(slices.Values(got)), topics) {
				t.Errorf("the report has %q, want %q; %v", got, topics, err)
			}
		}
		earlier, later := d.printed(t, outbox.FormatSQL)
		for _, script := range []string{upgrade, "DELETE FROM outbox_version WHERE version < 1000;\n" + later, earlier + "\n" + later} {
			d.exec(t, script)
			d.requireVersions(t, outbox.SchemaVersion, fence)
			if got := d.rows(t, "SELECT branch, pending_events FROM outbox_health WHERE topic = 'größe' ORDER BY 1"); got != "[[ 1] [a 1] [b 1]]" {
				t.Errorf("the health view has %s", got)
			}
		}
		reportsTopics()
	}
	t.Run("postgres", func(t *testing.T) { test(t, closing(t, openPostgres(t))) })
	t.Run("sqlite", func(t *testing.T) { test(t, closing(t, openSQLite(t))) })
	eachMySQL(t, test)
}

// ofVersion5 returns the grants for the tables of that version.
func ofVersion5(grants []string) []string {
	return slices.DeleteFunc(slices.Clone(grants), regexp.MustCompile(`outbox_(release|history_gap|condition|origin|place)`).MatchString)
}

func closing(t *testing.T, d database) database {
	t.Cleanup(func() { d.Close() })
	return d
}

func TestVersion6_PostgresKeepsGrantsAndOutlastsItsLogin(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	owner, login, courier, monitor := pg.Role(t, ""), pg.Role(t, ""), pg.Role(t, ""), pg.Role(t, "")
	d := closing(t, openPostgres(t))
	d.SetMaxOpenConns(1)
	d.exec(t, "GRANT ALL ON SCHEMA public TO "+owner, "GRANT "+owner+" TO "+login, "SET ROLE "+owner)
	upgrade := d.atVersion5(t)
	d.exec(t, ofVersion5(postgres.Grants(outbox.Names{}, postgres.Roles{Relay: courier, Monitor: monitor}))...)
	d.exec(t, "ALTER VIEW outbox_health SET (security_barrier)", "CREATE VIEW theirs AS SELECT * FROM outbox_health")
	d.exec(t, "SET ROLE "+login, upgrade, "RESET ROLE", "REVOKE "+owner+" FROM "+login, "DROP OWNED BY "+login)

	store, err := postgres.New(postgres.Config{URL: testenv.As(t, d.url, courier)})
	testutil.Must(t, err)
	defer store.Close()
	_, err = store.Open(t.Context())
	testutil.Must(t, err)
	testutil.Must(t, store.Convert(t.Context()))
	record := outbox.Names{}.Expand(outbox.Postgres, schema.RecordGap(sqldialect.Postgres, time.Hour))
	const sizes = "SELECT pg_total_relation_size('outbox_history_gap')"
	before := d.rows(t, sizes)
	d.exec(t, "SET ROLE "+courier, record, record, "RESET ROLE")
	if after := d.rows(t, sizes); after != before {
		t.Errorf("the record of a gap needs space: %s bytes, and before %s", after, before)
	}
	d.exec(t, "SELECT outbox_write('t', 'k', 'made', '{}'::jsonb)", "SET ROLE "+monitor)
	const query = "SELECT topic, branch, reloptions::text FROM outbox_health, pg_class WHERE relname = 'outbox_health'"
	if got := d.rows(t, query); got != "[[t  {security_barrier=true}]]" {
		t.Errorf("the view and its options: %s", got)
	}
}

func TestVersion6_MySQLKeepsTheMonitorsGrantsAndAsksForTheRelays(t *testing.T) {
	t.Parallel()
	eachMySQL(t, func(t *testing.T, d database) {
		upgrade := d.atVersion5(t)
		courier, monitor := d.server.User(t), d.server.User(t)
		grants := mysql.Grants(outbox.Names{}, mysql.Roles{Relay: courier, Monitor: monitor})
		d.exec(t, ofVersion5(grants)...)
		d.exec(t, upgrade, "INSERT INTO outbox (topic) VALUES ('t')")
		if got := closing(t, connectMySQL(t, testenv.As(t, d.url, monitor))).rows(t, "SELECT topic, branch FROM outbox_health"); got != "[[t ]]" {
			t.Errorf("the monitor reads %s", got)
		}
		store, err := mysql.New(mysql.Config{URL: testenv.As(t, d.url, courier)})
		testutil.Must(t, err)
		defer store.Close()
		if _, err := store.Open(t.Context()); !errclass.IsMisconfigured(err) || !strings.Contains(errclass.HintOf(err), "grants") {
			t.Errorf("without the new grants: %v, with the hint %q", err, errclass.HintOf(err))
		}
		d.exec(t, grants...)
		_, err = store.Open(t.Context())
		testutil.Must(t, err)
		testutil.Must(t, store.Convert(t.Context()))
	})
}

func TestVersion6_PostgresCompressesWithLZ4WhereItMay(t *testing.T) {
	t.Parallel()
	d := closing(t, openPostgres(t))
	d.SetMaxOpenConns(1)
	upgrade := d.atVersion5(t)
	// The payload has 16 kB, and about 4 kB when it is compressed.
	const insert = `INSERT INTO outbox (topic, payload) SELECT 't', string_agg(repeat(md5(n::text), 5), '')::bytea FROM generate_series(1, 100) n`
	columns := strings.Trim(d.rows(t, "SELECT string_agg(attname, ', ') FROM pg_attribute WHERE attrelid = 'outbox'::regclass AND attnum > 0"), "[]")
	for _, c := range []struct{ name, before, want string }{
		{"a server that lists no lz4", "CREATE TEMP VIEW pg_settings AS SELECT name, array_remove(enumvals, 'lz4') AS enumvals FROM pg_settings", "pglz"},
		{"the owner's choice", "DROP VIEW pg_temp.pg_settings; ALTER TABLE outbox ALTER payload SET COMPRESSION pglz", "pglz"},
		{"the default", "ALTER TABLE outbox ALTER payload SET COMPRESSION DEFAULT", "lz4"},
	} {
		d.exec(t, c.before, upgrade, "DELETE FROM outbox", insert, "INSERT INTO outbox_delivered (slot, delivered_at, "+columns+") SELECT 0, now(), "+columns+" FROM outbox")
		got := d.rows(t, "SELECT pg_column_compression(payload), pg_relation_size(reltoastrelid) FROM outbox, pg_class WHERE relname = 'outbox_delivered_0'")
		if got != "[["+c.want+" 0]]" {
			t.Errorf("%s: the method and the size of the history's TOAST table are %s, want %s and 0", c.name, got, c.want)
		}
	}
}

// A relay that dead-letters an event locks its lease before the outbox.
func TestVersion6_PostgresSurvivesADeadlockWithARelay(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := closing(t, openPostgres(t))
	upgrade := d.atVersion5(t)
	tx, err := d.BeginTx(t.Context(), nil)
	testutil.Must(t, err)
	defer tx.Rollback()
	_, err = tx.ExecContext(t.Context(), "SET LOCAL deadlock_timeout = '1h'; SELECT FROM outbox_relay")
	testutil.Must(t, err)
	migrated := make(chan error, 1)
	go func() {
		_, err := d.ExecContext(t.Context(), upgrade)
		migrated <- err
	}()
	testutil.Eventually(t, "the migration waits", func() bool {
		return d.rows(t, "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'relation'") == "[[1]]"
	})
	_, err = tx.ExecContext(t.Context(), "DELETE FROM outbox")
	testutil.Must(t, err)
	testutil.Must(t, tx.Commit())
	testutil.Must(t, <-migrated)
	d.requireVersions(t, outbox.SchemaVersion)
}
