//go:build linux

package chaos

import (
	"fmt"
	"strings"
)

// postgresAdmin is the databaseAdmin of PostgreSQL.
type postgresAdmin struct{ s *stage }

func (p postgresAdmin) exec(script string) { p.s.pg.Exec(p.s.T, p.s.admin(), script) }

// backUp restores a dump into a second database, which later takes the name of the first.
func (p postgresAdmin) backUp() (restore func()) {
	s := p.s
	onServer := func(statement string) { s.pg.Exec(s.T, s.pg.Admin(), statement) }
	onServer("CREATE DATABASE restored TEMPLATE template0 ENCODING 'UTF8' LC_COLLATE 'C' LC_CTYPE 'C'")
	s.pg.DumpInto(s.T, s.admin(), s.pg.URL("", "restored"))
	return func() {
		onServer("ALTER DATABASE " + s.database + " ALLOW_CONNECTIONS false")
		s.until("all sessions end", func() bool { // FORCE is refused while a replication slot is in use
			return len(s.pg.Query(s.T, s.pg.Admin(), "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '"+s.database+"'")) == 0
		})
		onServer("DROP DATABASE " + s.database + " WITH (FORCE)")
		onServer("ALTER DATABASE restored RENAME TO " + s.database)
		if s.team != nil {
			s.team = s.openAs("")
		}
	}
}

func (p postgresAdmin) truncate(table string) { p.exec("TRUNCATE " + table + " RESTART IDENTITY") }

// swapPostgres replaces {table} with a copy that has the same indexes, triggers, views and
// publications. An identity column continues after the highest id that is left in the table.
const swapPostgres = `
LOCK TABLE {table};
DO $$
DECLARE
	old regclass := '{table}';
	views text[] := ARRAY(SELECT DISTINCT format('CREATE OR REPLACE VIEW %s AS %s', ev_class::regclass, pg_get_viewdef(ev_class))
		FROM pg_depend JOIN pg_rewrite r ON r.oid = objid WHERE refobjid = old);
	parts text[] := ARRAY(
		SELECT format('ALTER TABLE {table} ADD CONSTRAINT %I %s', conname, pg_get_constraintdef(oid)) FROM pg_constraint WHERE conrelid = old AND contype = 'p'
		UNION ALL SELECT pg_get_indexdef(indexrelid) FROM pg_index WHERE indrelid = old AND NOT indisprimary
		UNION ALL SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = old
		UNION ALL SELECT format('ALTER PUBLICATION %I ADD TABLE {table}', pubname) FROM pg_publication_tables WHERE tablename = '{table}');
	kind "char" := (SELECT attidentity FROM pg_attribute WHERE attrelid = old AND attname = 'id');
	step text;
BEGIN
	ALTER TABLE {table} RENAME TO retired;
	CREATE TABLE {table} (LIKE retired INCLUDING ALL EXCLUDING INDEXES);
	INSERT INTO {table} OVERRIDING SYSTEM VALUE SELECT * FROM retired;
	IF kind = '' THEN
		EXECUTE format('ALTER SEQUENCE %s OWNED BY {table}.id', pg_get_serial_sequence('retired', 'id'));
	ELSIF kind IS NOT NULL THEN
		PERFORM setval(pg_get_serial_sequence('{table}', 'id'), max(id)) FROM {table};
	END IF;
	FOREACH step IN ARRAY views || 'DROP TABLE retired'::text || parts LOOP
		EXECUTE step;
	END LOOP;
END $$;
`

// swap takes one transaction, while events are pending and the writers go on.
func (p postgresAdmin) swap(table string) {
	p.exec(strings.ReplaceAll(swapPostgres, "{table}", table) + p.s.administrator.grants())
}

func (p postgresAdmin) addLogin() string { return p.s.pg.Role(p.s.T, "LOGIN") }

func (p postgresAdmin) dropLogin(name string) {
	p.exec(fmt.Sprintf("DROP OWNED BY %[1]s; DROP ROLE %[1]s", name))
}
