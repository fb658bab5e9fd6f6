package relaytest

import (
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestMigrateTail_MakesMendsAndRemovesThePublication(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t).Migrated(t)
	damages := []string{
		"SELECT",
		"ALTER PUBLICATION postrider_outbox DROP TABLE outbox",
		"ALTER PUBLICATION postrider_outbox SET (publish = '')",
		"ALTER PUBLICATION postrider_outbox SET (publish = 'insert, delete')",
		"ALTER PUBLICATION postrider_outbox SET (publish_via_partition_root = false)",
	}
	if d.PG.Version >= 15 { // which added row filters and column lists
		damages = append(damages,
			"ALTER PUBLICATION postrider_outbox SET TABLE outbox WHERE (id > 5)",
			"ALTER PUBLICATION postrider_outbox SET TABLE outbox (id)")
	}
	for _, damage := range damages {
		d.Exec(t, damage)
		clitest.Exits(t, clitest.ExitFailed, d.Env(), "migrate", "status", "--tail")
		clitest.Contains(t, clitest.Must(t, d.Env(), "migrate", "up", "--tail"), "ran publication postrider_outbox")
	}
	clitest.Contains(t, clitest.Must(t, d.Env(), "migrate", "up", "--tail"), "nothing to do")

	clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "x")
	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"nothing was changed"}, "migrate", "down")
	clitest.Must(t, d.Env(), "migrate", "status", "--tail")
	d.Exec(t, "DELETE FROM outbox")
	clitest.Must(t, d.Env(), "migrate", "down")
	if left := d.PG.Query(t, d.URL, "SELECT pubname FROM pg_publication"); len(left) > 0 {
		t.Errorf("%v left", left)
	}
}

func TestMigrateTail_PrintsThePublication(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, `CREATE SCHEMA "Tenant's"`)
	d.Exec(t, clitest.Must(t, d.Env(), "migrate", "print", "--tail", "--format", "sql", "--schema", "Tenant's", "--prefix", `Out"box`))
	if got := d.PG.Query(t, d.URL, "SELECT tablename FROM pg_publication_tables"); len(got) != 1 || got[0] != `Out"box` {
		t.Errorf("published are %v", got)
	}
	clitest.Contains(t, clitest.Must(t, d.Env(), "migrate", "print", "--tail", "--format", "flyway"), "-- file: R__tail.sql")
	clitest.Complains(t, nil, clitest.ExitMistake, []string{"SQLite has no log to tail", "hint: "}, "migrate", "print", "--tail", "--dialect", "sqlite")
	clitest.Complains(t, nil, clitest.ExitMistake, []string{`"postgresql": not one of`}, "migrate", "print", "--tail", "--dialect", "postgresql")
}

func TestMigrateTail_APatternHasOnePublication(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, "CREATE SCHEMA tenant_a")
	clitest.Must(t, d.Env(), "migrate", "up", "--tail", "--schema", "tenant_*")
	if got := d.PG.Query(t, d.URL, "SELECT schemaname || '.' || tablename FROM pg_publication_tables"); len(got) != 1 || got[0] != "postrider.outbox_note" {
		t.Errorf("published are %v", got)
	}
}

func TestMigrateTail_SaysWhichRightItLacks(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	role := d.PG.Role(t, "")
	d.Exec(t, "GRANT CREATE ON SCHEMA public TO "+role)
	d.URL = testenv.As(t, d.URL, role)
	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"publication postrider_outbox", "CREATE on the database"}, "migrate", "up", "--tail")
}

func TestGrantsTail_ATableWithoutReplicaIdentityCanStillBeChanged(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	role := d.PG.Role(t, "")
	d.Exec(t, `CREATE TABLE theirs (id bigserial, body text, sent_at timestamptz) PARTITION BY RANGE (id);
		CREATE TABLE theirs_0 PARTITION OF theirs DEFAULT`)
	text := `databases: [{url: "` + d.URL + `", table: theirs, columns: {id: id, topic: =t, payload: body, sent: {column: sent_at, as: time}}}]`
	file := clitest.PutFile(t, t.TempDir(), "postrider.yaml", text)
	clitest.Must(t, nil, "migrate", "up", "--config", file)
	for range 2 {
		d.Exec(t, clitest.Must(t, nil, "grants", "--tail", "--relay", role, "--config", file))
	}
	clitest.Must(t, nil, "migrate", "status", "--tail", "--config", file)
	d.Exec(t, "INSERT INTO theirs DEFAULT VALUES; UPDATE theirs SET sent_at = now(); DELETE FROM theirs")
	got := d.PG.Query(t, d.URL, "SELECT tablename FROM pg_publication_tables, pg_roles WHERE rolreplication AND rolname = '"+role+"'")
	if len(got) != 1 || got[0] != "theirs" {
		t.Errorf("the role can tail %v", got)
	}
}

func TestTail_InMySQLNeedsAGrantAndNoPublication(t *testing.T) {
	t.Parallel()
	if with, without := clitest.Must(t, nil, "migrate", "print", "--dialect", "mysql", "--tail"), clitest.Must(t, nil, "migrate", "print", "--dialect", "mysql"); with != without {
		t.Error("--tail changes the migrations")
	}
	grants := clitest.Must(t, nil, "grants", "--database", "mysql://relay@127.0.0.1/shop", "--relay", "relay", "--tail")
	clitest.Contains(t, grants, "GRANT REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO `relay`@`%`;")
}
