package cli

import (
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestMigrateTail_MakesMendsAndRemovesThePublication(t *testing.T) {
	t.Parallel()
	d := newPG(t).migrated(t)
	damages := []string{
		"SELECT",
		"ALTER PUBLICATION postrider_outbox DROP TABLE outbox",
		"ALTER PUBLICATION postrider_outbox SET (publish = '')",
		"ALTER PUBLICATION postrider_outbox SET (publish = 'insert, delete')",
		"ALTER PUBLICATION postrider_outbox SET (publish_via_partition_root = false)",
	}
	if d.pg.Version >= 15 { // which added row filters and column lists
		damages = append(damages,
			"ALTER PUBLICATION postrider_outbox SET TABLE outbox WHERE (id > 5)",
			"ALTER PUBLICATION postrider_outbox SET TABLE outbox (id)")
	}
	for _, damage := range damages {
		d.exec(t, damage)
		exits(t, exitFailed, d.env(), "migrate", "status", "--tail")
		contains(t, must(t, d.env(), "migrate", "up", "--tail"), "ran publication postrider_outbox")
	}
	contains(t, must(t, d.env(), "migrate", "up", "--tail"), "nothing to do")

	must(t, d.env(), "write", "--topic", "t", "--payload", "x")
	complains(t, d.env(), exitFailed, []string{"nothing was changed"}, "migrate", "down")
	must(t, d.env(), "migrate", "status", "--tail")
	d.exec(t, "DELETE FROM outbox")
	must(t, d.env(), "migrate", "down")
	if left := d.pg.Query(t, d.url, "SELECT pubname FROM pg_publication"); len(left) > 0 {
		t.Errorf("%v left", left)
	}
}

func TestMigrateTail_PrintsThePublication(t *testing.T) {
	t.Parallel()
	d := newPG(t)
	d.exec(t, `CREATE SCHEMA "Tenant's"`)
	d.exec(t, must(t, d.env(), "migrate", "print", "--tail", "--format", "sql", "--schema", "Tenant's", "--prefix", `Out"box`))
	if got := d.pg.Query(t, d.url, "SELECT tablename FROM pg_publication_tables"); len(got) != 1 || got[0] != `Out"box` {
		t.Errorf("published are %v", got)
	}
	contains(t, must(t, d.env(), "migrate", "print", "--tail", "--format", "flyway"), "-- file: R__tail.sql")
	complains(t, nil, exitMistake, []string{"SQLite has no log to tail", "hint: "}, "migrate", "print", "--tail", "--dialect", "sqlite")
	complains(t, nil, exitMistake, []string{`"postgresql": not one of`}, "migrate", "print", "--tail", "--dialect", "postgresql")
}

func TestMigrateTail_APatternHasOnePublication(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	d.exec(t, "CREATE SCHEMA tenant_a")
	must(t, d.env(), "migrate", "up", "--tail", "--schema", "tenant_*")
	if got := d.pg.Query(t, d.url, "SELECT schemaname || '.' || tablename FROM pg_publication_tables"); len(got) != 1 || got[0] != "postrider.outbox_note" {
		t.Errorf("published are %v", got)
	}
}

func TestMigrateTail_SaysWhichRightItLacks(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	role := d.pg.Role(t, "")
	d.exec(t, "GRANT CREATE ON SCHEMA public TO "+role)
	d.url = testenv.As(t, d.url, role)
	complains(t, d.env(), exitFailed, []string{"publication postrider_outbox", "CREATE on the database"}, "migrate", "up", "--tail")
}

func TestGrantsTail_ATableWithoutReplicaIdentityCanStillBeChanged(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	role := d.pg.Role(t, "")
	d.exec(t, `CREATE TABLE theirs (id bigserial, body text, sent_at timestamptz) PARTITION BY RANGE (id);
		CREATE TABLE theirs_0 PARTITION OF theirs DEFAULT`)
	text := `databases: [{url: "` + d.url + `", table: theirs, columns: {id: id, topic: =t, payload: body, sent: {column: sent_at, as: time}}}]`
	file := putFile(t, t.TempDir(), "postrider.yaml", text)
	must(t, nil, "migrate", "up", "--config", file)
	for range 2 {
		d.exec(t, must(t, nil, "grants", "--tail", "--relay", role, "--config", file))
	}
	must(t, nil, "migrate", "status", "--tail", "--config", file)
	d.exec(t, "INSERT INTO theirs DEFAULT VALUES; UPDATE theirs SET sent_at = now(); DELETE FROM theirs")
	got := d.pg.Query(t, d.url, "SELECT tablename FROM pg_publication_tables, pg_roles WHERE rolreplication AND rolname = '"+role+"'")
	if len(got) != 1 || got[0] != "theirs" {
		t.Errorf("the role can tail %v", got)
	}
}

func TestTail_InMySQLNeedsAGrantAndNoPublication(t *testing.T) {
	t.Parallel()
	if with, without := must(t, nil, "migrate", "print", "--dialect", "mysql", "--tail"), must(t, nil, "migrate", "print", "--dialect", "mysql"); with != without {
		t.Error("--tail changes the migrations")
	}
	grants := must(t, nil, "grants", "--database", "mysql://relay@127.0.0.1/shop", "--relay", "relay", "--tail")
	contains(t, grants, "GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO `relay`@`%`;")
}
