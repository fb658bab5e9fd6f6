package operatortest

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/tier"
)

// dropTables drops the tables and leaves the functions, as an ORM's reset does.
func dropTables(t *testing.T, d clitest.Database) {
	t.Helper()
	switch {
	case d.PG != nil:
		d.Exec(t, "DROP TABLE "+strings.Join(d.Texts(t, "SELECT tablename FROM pg_tables WHERE schemaname = 'public'"), ", ")+" CASCADE")
	case d.MySQL != nil:
		d.Exec(t, "DROP TABLE "+strings.Join(d.Texts(t, "SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE() AND table_type = 'BASE TABLE'"), ", "))
	default:
		for _, table := range d.Texts(t, "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%'") {
			d.Exec(t, "DROP TABLE "+table)
		}
	}
}

func TestMigrateUp_AfterAToolDroppedTheTables(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		const functions = "SELECT pg_get_functiondef(oid) FROM pg_proc WHERE pronamespace = 'public'::regnamespace ORDER BY 1"
		var fresh string
		if d.Migrated(t); d.PG != nil {
			fresh = strings.Join(d.Texts(t, functions), "")
		}
		for _, create := range []func(){
			func() { d.Migrated(t) },
			func() { d.Exec(t, clitest.Must(t, d.Env(), "migrate", "print", "--format", "sql")) },
		} {
			dropTables(t, d)
			create()
			clitest.Must(t, d.Env(), "migrate", "status")
			deliversAnEvent(t, d)
			if d.PG != nil && strings.Join(d.Texts(t, functions), "") != fresh {
				t.Error("the functions differ from those of a new database")
			}
		}
	})
}

func TestMigrateUp_KeepsAnApplicationsFunctionOfTheSameName(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	for _, function := range []string{"outbox_ring()", "inbox_claim(text, text)"} {
		d.Exec(t, "CREATE FUNCTION "+function+" RETURNS int LANGUAGE sql AS 'SELECT 7'")
		clitest.Contains(t, clitest.Fails(t, d.Env(), "migrate", "up"), "already exists")
		d.Exec(t, "DROP FUNCTION "+function)
	}
}
