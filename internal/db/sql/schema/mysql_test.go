//go:build unix

package schema_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func eachMySQL(t *testing.T, test func(t *testing.T, d database)) {
	for name, server := range map[string]func(testing.TB) *testenv.MySQLServer{"mariadb": testenv.MariaDB, "mysql": testenv.MySQL} {
		t.Run(name, func(t *testing.T) {
			if name == "mysql" {
				tier.Full(t)
			}
			t.Parallel()
			d := openOn(t, server(t))
			t.Cleanup(func() { d.Close() })
			test(t, d)
		})
	}
}

// atVersion4 creates the tables of schema version 4, and returns the script that upgrades them.
func (d database) atVersion4(t *testing.T, names outbox.Names) string {
	t.Helper()
	var script strings.Builder
	testutil.Must(t, outbox.Print(&script, outbox.FormatAtlas, d.dialect, names, outbox.MigrationOptions{}))
	earlier, later, _ := strings.Cut(script.String(), "-- file: 00011_version5.sql")
	d.exec(t, strings.TrimSpace(earlier))
	return strings.TrimSpace(later)
}

func (d database) requireKeyIndex(t *testing.T, names outbox.Names) {
	t.Helper()
	names = names.WithDefaults(d.dialect)
	columns, err := schema.SQL{Conn: d.DB}.Query(t.Context(), `SELECT COALESCE(GROUP_CONCAT(COLUMN_NAME ORDER BY SEQ_IN_INDEX), '')
		FROM information_schema.STATISTICS WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME = ? AND INDEX_NAME = ?`, names.Table, names.Prefix+"_key")
	testutil.Must(t, err)
	if got := columns[0][0]; got != "key,topic,state" {
		t.Errorf("%+v: the index has the columns %q", names, got)
	}
}

func TestKeyIndex_IsRepeatableAndKeepsTheSession(t *testing.T) {
	t.Parallel()
	eachMySQL(t, func(t *testing.T, d database) {
		d.SetMaxOpenConns(1)
		for mode, names := range map[string]outbox.Names{
			"TRADITIONAL":               {Prefix: strings.Repeat("p", 48), Table: strings.Repeat("t", 63)},
			"ANSI,NO_BACKSLASH_ESCAPES": {Prefix: "It's `é` \\ %", Schema: strings.Trim(d.rows(t, "SELECT DATABASE()"), "[]")},
		} {
			d.exec(t, "SET SESSION lock_wait_timeout = 77, sql_mode = '"+mode+"'")
			const session = "SELECT @@sql_mode, @@lock_wait_timeout"
			want, upgrade := d.rows(t, session), d.atVersion4(t, names)
			interrupted, _, _ := strings.Cut(upgrade, "\nDEALLOCATE ")
			d.exec(t, interrupted, upgrade, upgrade)
			d.requireKeyIndex(t, names)
			if got := d.rows(t, session); got != want {
				t.Errorf("the session has %s, want %s", got, want)
			}
		}
	})
}

// The script bounds its own wait, because a migration tool's session waits for a day or longer.
func TestKeyIndex_GivesUpBehindAnOpenTransaction(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachMySQL(t, func(t *testing.T, d database) {
		upgrade := d.atVersion4(t, outbox.Names{})
		writer, err := d.BeginTx(t.Context(), nil)
		testutil.Must(t, err)
		defer writer.Rollback()
		_, err = writer.ExecContext(t.Context(), "INSERT INTO outbox (topic) VALUES ('t')")
		testutil.Must(t, err)
		if _, err := d.ExecContext(t.Context(), upgrade); err == nil || !strings.Contains(err.Error(), "Lock wait timeout") {
			t.Fatalf("got %v, want a lock timeout", err)
		}
		testutil.Must(t, writer.Commit())
		if got := d.rows(t, "SELECT version, topic FROM outbox_version, outbox"); got != "[[4 t]]" {
			t.Errorf("version and event after the failure: %s", got)
		}
		d.exec(t, upgrade)
		d.requireKeyIndex(t, outbox.Names{})
	})
}
