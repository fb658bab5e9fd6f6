package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// emptySeeds leaves the tables as a schema-only dump or a test cleaner does.
const emptySeeds = "DELETE FROM outbox_lane;\nDELETE FROM outbox_version;\n"

func (d database) deliversAnEvent(t *testing.T) {
	t.Helper()
	must(t, d.env(), "write", "--topic", "t", "--key", "k", "--payload", "x")
	must(t, d.env(), "relay", "--once", "--broker=stdout:")
	contains(t, must(t, d.env(), "status"), "pending 0")
}

func TestMigrateUp_RestoresSeedRows(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		must(t, d.env(), "migrate", "up")
		version := valueOf(t, d.connect(t), "SELECT version FROM outbox_version")
		for _, loss := range []string{"DELETE FROM outbox_lane WHERE lane < 100", emptySeeds + "DELETE FROM outbox_schema"} {
			d.exec(t, loss)
			if r := program(t, d.env(), "migrate", "status"); r.code != exitFailed || strings.Count(r.out, "missing") != 1 || !strings.Contains(r.out, "seed rows") {
				t.Errorf("status after %s: exit %d\n%s", loss, r.code, r.shown())
			}
			contains(t, program(t, d.env(), "doctor").out, `postrider migrate up`)
			if out := must(t, d.env(), "migrate", "up"); len(lines(out)) != 1 || !strings.Contains(out, "seed rows") {
				t.Errorf("up after %s: %s", loss, out)
			}
			contains(t, must(t, d.env(), "migrate", "up"), "nothing to do")
			must(t, d.env(), "migrate", "status")
			d.deliversAnEvent(t)
		}
		if got := valueOf(t, d.connect(t), "SELECT version FROM outbox_version"); got != version {
			t.Errorf("schema version %s, was %s", got, version)
		}
		d.exec(t, "DELETE FROM outbox_schema")
		contains(t, must(t, d.env(), "migrate", "down"), "00001_outbox.sql")
	})
}

// Tables of another tool have no record, so each migration must be recognized in the catalog.
func TestMigrateStatus_OfPrintedMigrations(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		d.createFile(t)
		earlier, later, _ := strings.Cut(must(t, d.env(), "migrate", "print", "--format", "sql"), "-- file: 00005_progress.sql")
		d.exec(t, earlier)
		for _, line := range lines(program(t, d.env(), "migrate", "status").out) {
			if fields := strings.Fields(line); (fields[2] == "applied") != (fields[1] < "00005") {
				t.Errorf("after four migrations: %s", line)
			}
		}
		d.exec(t, later)
		must(t, d.env(), "migrate", "status")
		d.exec(t, emptySeeds+"DELETE FROM outbox_history_gap")
		contains(t, must(t, d.env(), "migrate", "up"), "seed rows")
		contains(t, valueOf(t, d.connect(t), "SELECT count(*) FROM outbox_history_gap"), "1")
		d.deliversAnEvent(t)
	})
}

func TestMigrateUp_FromSchema4WithoutARecord(t *testing.T) {
	t.Parallel()
	eachKindWith(t, "postgres mariadb", func(t *testing.T, d database) {
		d.createFile(t)
		earlier, _, _ := strings.Cut(must(t, d.env(), "migrate", "print", "--format", "sql"), "-- file: 00011_")
		d.exec(t, earlier)
		for _, line := range lines(exits(t, exitFailed, d.env(), "migrate", "status").out) {
			if fields := strings.Fields(line); (fields[2] == "applied") != (fields[1] < "00011") {
				t.Errorf("on schema 4: %s", line)
			}
		}
		if out := program(t, d.env(), "doctor").out; strings.Contains(out, "action (indexes)") {
			t.Errorf("doctor fails on schema 4:\n%s", out)
		}
		d.exec(t, emptySeeds) // Only the catalog now shows what is missing.
		must(t, d.env(), "migrate", "up")
		d.isCurrent(t)
	})
}

// The relay's role has no privilege on the record of migrations or on the inbox.
func TestMigrateStatus_AsTheRelaysRole(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	eachServer(t, func(t *testing.T, d database) {
		d.migrated(t)
		var role string
		unknown := 0
		if d.pg != nil {
			role = d.pg.Role(t, "")
		} else {
			role, unknown = d.my.User(t), 1
		}
		d.exec(t, must(t, d.env(), "grants", "--relay", role))
		url := testenv.As(t, d.url, role)
		env := database{url: url}.env()

		out := must(t, env, "migrate", "status")
		all := len(lines(must(t, d.env(), "migrate", "status")))
		if strings.Count(out, "unknown") != unknown || strings.Count(out, "applied") != all-unknown {
			t.Errorf("want %d migrations, %d of them unknown:\n%s", all, unknown, out)
		}
		path := filepath.Join(t.TempDir(), "postrider.yaml")
		contains(t, must(t, nil, "init", "--database", url, "--broker", "stdout:", "--config", path), "tables are up to date")

		if d.my != nil { // the grants of the first release do not cover the fifth migration's tables
			d.exec(t, "REVOKE ALL ON outbox_tracked FROM "+role)
			must(t, env, "migrate", "status")
		}
		d.exec(t, "DROP TABLE outbox_tracked;\nUPDATE outbox_version SET version = 2")
		if r := program(t, env, "migrate", "status"); r.code != exitFailed || !strings.Contains(r.out, "missing") {
			t.Errorf("without the fifth migration: exit %d\n%s", r.code, r.shown())
		}
	})
}

func TestMigrateUp_NamesRolesWithDefaultPrivileges(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	d.exec(t, `DO $$ BEGIN CREATE ROLE anon; EXCEPTION WHEN duplicate_object THEN NULL; END $$;
		ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO anon`)
	r := program(t, d.env(), "migrate", "up")
	contains(t, r.errors, "role anon")
	contains(t, program(t, d.env(), "doctor").out, "action (exposure): role anon")
	_, revoke, _ := strings.Cut(r.errors, "REVOKE")
	d.exec(t, "REVOKE"+revoke)
	if left := d.pg.Query(t, d.url, "SELECT DISTINCT table_name FROM information_schema.table_privileges WHERE grantee = 'anon'"); len(left) > 0 {
		t.Errorf("the REVOKE leaves out %v", left)
	}
	if again := program(t, d.env(), "migrate", "up"); r.code != exitFine || again.errors != "" {
		t.Errorf("exit %d, and after the REVOKE: %s", r.code, again.errors)
	}
}
