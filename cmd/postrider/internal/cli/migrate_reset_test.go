package cli

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/tier"
)

// dropTables drops the tables and leaves the functions, as an ORM's reset does.
func (d database) dropTables(t *testing.T) {
	t.Helper()
	switch {
	case d.pg != nil:
		d.exec(t, "DROP TABLE "+strings.Join(d.texts(t, "SELECT tablename FROM pg_tables WHERE schemaname = 'public'"), ", ")+" CASCADE")
	case d.my != nil:
		d.exec(t, "DROP TABLE "+strings.Join(d.texts(t, "SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE() AND table_type = 'BASE TABLE'"), ", "))
	default:
		for _, table := range d.texts(t, "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%'") {
			d.exec(t, "DROP TABLE "+table)
		}
	}
}

func TestMigrateUp_AfterAToolDroppedTheTables(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		const functions = "SELECT pg_get_functiondef(oid) FROM pg_proc WHERE pronamespace = 'public'::regnamespace ORDER BY 1"
		var fresh string
		if d.migrated(t); d.pg != nil {
			fresh = strings.Join(d.texts(t, functions), "")
		}
		for _, create := range []func(){
			func() { d.migrated(t) },
			func() { d.exec(t, must(t, d.env(), "migrate", "print", "--format", "sql")) },
		} {
			d.dropTables(t)
			create()
			must(t, d.env(), "migrate", "status")
			d.deliversAnEvent(t)
			if d.pg != nil && strings.Join(d.texts(t, functions), "") != fresh {
				t.Error("the functions differ from those of a new database")
			}
		}
	})
}

func TestMigrateUp_KeepsAnApplicationsFunctionOfTheSameName(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	for _, function := range []string{"outbox_ring()", "inbox_claim(text, text)"} {
		d.exec(t, "CREATE FUNCTION "+function+" RETURNS int LANGUAGE sql AS 'SELECT 7'")
		contains(t, fails(t, d.env(), "migrate", "up"), "already exists")
		d.exec(t, "DROP FUNCTION "+function)
	}
}
