package outboxsql

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
)

// writeTo returns an INSERT of one event of the key k, which has the name as its type.
func writeTo(table, name string) string {
	return fmt.Sprintf("INSERT INTO %s (topic, key, type) VALUES ('t', 'k', '%s');", table, name)
}

func wantOrder(t *testing.T, db *database, table, want string) {
	t.Helper()
	var got string
	must(t, db.sql.QueryRowContext(t.Context(), "SELECT string_agg(type, ' ' ORDER BY id) FROM "+table).Scan(&got))
	if got != want {
		t.Errorf("the order is %q, want %q", got, want)
	}
}

func TestCommitOrder(t *testing.T) {
	t.Parallel()
	const table = "public.outbox"
	late := writeTo(table, "late")
	with := func(column, value string) string {
		return fmt.Sprintf("INSERT INTO %s (topic, key, type, %s) VALUES ('t', 'k', 'late', %s)", table, column, value)
	}
	const many = "INSERT INTO public.outbox (topic, key) SELECT 't', g FROM generate_series(1, 300) g;"
	for name, c := range map[string]struct{ setup, first, afterwards, want string }{
		"one event":             {first: late, want: "early late"},
		"events on both sides":  {first: late, afterwards: writeTo(table, "last"), want: "early late last"},
		"savepoints":            {first: "SAVEPOINT a;" + late + "SAVEPOINT b;" + writeTo(table, "undone") + "ROLLBACK TO b; RELEASE a;" + writeTo(table, "last"), want: "early late last"},
		"many events":           {first: many + late + many, want: "early late"},
		"after an early check":  {first: many + "SET CONSTRAINTS ALL IMMEDIATE; SET CONSTRAINTS ALL DEFERRED;" + late, want: "early late"},
		"due at once":           {first: with("available_at", "now()"), want: "early late"},
		"a renamed sequence":    {setup: "ALTER SEQUENCE outbox_id_seq RENAME TO other", first: late, want: "early late"},
		"another key":           {first: "INSERT INTO public.outbox (topic, key, type) VALUES ('t', 'other', 'late')", want: "late early"},
		"an operator's repeat":  {first: with("generation", "1"), want: "late early"},
		"a scheduled event":     {first: with("available_at", "now() + '1 hour'"), want: "late early"},
		"repeatable read":       {first: "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ;" + late, want: "late early"},
		"serializable":          {first: "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE;" + late, want: "late early"},
		"a foreign key":         {setup: "CREATE TABLE side (id bigint REFERENCES outbox ON DELETE CASCADE)", first: late, want: "late early"},
		"a refused second copy": {setup: "ALTER TABLE outbox ADD CHECK (id < 3)", first: late, want: "late early"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := openStdlib(t, outbox.Names{})
			if c.setup != "" {
				db.exec(t, c.setup)
			}
			tx := beginPgx(t, insertOnly(t, db, table))
			must(t, tx.exec(c.first))
			db.exec(t, writeTo(table, "early"))
			must(t, tx.exec(c.afterwards))
			must(t, tx.commit())
			wantOrder(t, db, table, c.want)
		})
	}
}

func TestCommitOrder_LeavesTheCopiesOfBranchesInPlace(t *testing.T) {
	t.Parallel()
	db := openStdlib(t, outbox.Names{})
	const insert = "INSERT INTO outbox (topic, key, type) VALUES ('t' || chr(31) || '@mail', 'k', '%s')"
	tx := beginPgx(t, connect(t, db.url, pgx.QueryExecModeSimpleProtocol))
	must(t, tx.exec(fmt.Sprintf(insert, "first")))
	db.exec(t, fmt.Sprintf(insert, "second"))
	must(t, tx.commit())
	wantOrder(t, db, "outbox", "first second")
}

func TestCommitOrder_KeepsAddedColumnsInEachOutboxOfATransaction(t *testing.T) {
	t.Parallel()
	db := openStdlib(t, outbox.Names{})
	db.exec(t, "CREATE SCHEMA tenant")
	db.migrate(t, outbox.Names{Schema: "tenant", Table: "Events"}, outbox.MigrationOptions{Doorbell: outbox.DoorbellOff})
	db.exec(t, `ALTER SCHEMA tenant RENAME TO "Renamed"`)
	tables := []string{"outbox", `"Renamed"."Events"`}
	for _, table := range tables {
		db.exec(t, "ALTER TABLE "+table+` ADD "Own" text, ADD n int GENERATED ALWAYS AS IDENTITY, ADD twice int GENERATED ALWAYS AS (2 * n) STORED`)
	}
	tx := beginPgx(t, connect(t, db.url, pgx.QueryExecModeSimpleProtocol))
	for _, table := range tables {
		must(t, tx.exec("INSERT INTO "+table+` (topic, key, type, "Own") VALUES ('t', 'k', 'late', 'kept')`))
		db.exec(t, writeTo(table, "early"))
	}
	must(t, tx.commit())
	for _, table := range tables {
		wantOrder(t, db, table, "early late")
		if db.count(t, "SELECT count(*) FROM "+table+` WHERE "Own" = 'kept' AND n = 1 AND twice = 2`) != 1 {
			t.Errorf("%s has lost the values of its own columns", table)
		}
	}
}

func TestCommitOrder_FailsNoSerializableWriter(t *testing.T) {
	t.Parallel()
	url := testenv.Postgres(t).Database(t, testenv.Migrated(outbox.Names{}))
	var open []*transaction
	for range 3 {
		tx := beginPgx(t, connect(t, url, pgx.QueryExecModeSimpleProtocol))
		must(t, tx.exec("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE;"+writeTo("outbox", "a")+writeTo("outbox", "b")))
		open = append(open, tx)
	}
	for _, tx := range open {
		must(t, tx.commit())
	}
}

// The function runs as the outbox's owner, and reads whichever table of that name is in its trigger's schema.
func TestCommitOrder_IsForNoOtherRolesTrigger(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	url := pg.Database(t, testenv.Migrated(outbox.Names{}))
	_, err := connect(t, url, pgx.QueryExecModeSimpleProtocol).Exec(t.Context(), "SET ROLE "+pg.Role(t, "")+`;
		CREATE TEMP TABLE own (id bigint);
		CREATE TRIGGER own AFTER INSERT ON own FOR EACH ROW EXECUTE FUNCTION outbox_commit_order()`)
	if err == nil || !strings.Contains(err.Error(), "permission denied for function") {
		t.Errorf("got %v, want a refusal", err)
	}
}
