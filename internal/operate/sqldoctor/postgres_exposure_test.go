//go:build unix

package sqldoctor_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/operate/sqldoctor"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestPostgres_RolesThatCanUseTheTables(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	p, app := onPostgres(t, pg), pg.Role(t, "")
	p.exec("ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO "+app+", "+p.role, "GRANT INSERT ON outbox TO "+app)
	p.passes("exposure") // a writer and the relay

	p.exec("GRANT ALL ON ALL TABLES IN SCHEMA public TO " + app)
	finding := p.finds("exposure", doctor.Note, app, "public.outbox_delivered_7")
	p.cure(finding, "REVOKE")

	p.exec("GRANT ALL ON ALL TABLES IN SCHEMA public TO PUBLIC")
	p.cure(p.finds("exposure", doctor.Action, "PUBLIC", "public.inbox_dead"), "REVOKE")
	var left string
	err := p.owner.QueryRow(`SELECT coalesce(string_agg(table_name, ' '), '') FROM information_schema.table_privileges
		WHERE table_schema = 'public' AND grantee = 'PUBLIC'`).Scan(&left)
	if err != nil || strings.TrimSpace(left) != "" {
		t.Errorf("the REVOKE leaves out %s (%v)", left, err)
	}

	p.exec("GRANT SELECT (payload) ON outbox_delivered TO PUBLIC")
	p.cure(p.finds("exposure", doctor.Action, "PUBLIC", "public.outbox_delivered"), "REVOKE")

	p.exec("GRANT INSERT ON outbox TO PUBLIC")
	p.finds("exposure", doctor.Action, "forge")
	p.exec("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY", "CREATE POLICY relay ON outbox TO "+p.role+" USING (true)")
	p.passes("exposure", "backlog")
}

// revokeExposure wants one action for the relay's role to find, with the texts, and runs its REVOKE.
func (p *patient) revokeExposure(texts ...string) {
	p.t.Helper()
	found := must(sqldoctor.Exposure(p.t.Context(), p.DB, p.Names))
	if len(found) != 1 || found[0].Severity != doctor.Action {
		p.t.Fatalf("want one action with %q, got %+v", texts, found)
	}
	for _, text := range texts {
		if !strings.Contains(found[0].Problem+" "+found[0].Hint, text) {
			p.t.Fatalf("no %q in %+v", text, found[0])
		}
	}
	p.cure(found[0], "REVOKE")
}

func TestPostgres_RolesThatReachTheTablesThroughAGroup(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	pg := testenv.StartPostgres(t, testenv.PGConfig{}) // memberships hold in every database of a server
	p := onPostgres(t, pg)
	p.exec("CREATE ROLE anon", "CREATE ROLE authenticated NOINHERIT", "CREATE ROLE unrelated ROLE anon",
		`CREATE ROLE "Readers" ROLE `+p.role, `GRANT SELECT (payload) ON outbox TO "Readers"`, `CREATE ROLE staff IN ROLE "Readers"`,
		"CREATE ROLE writers", "GRANT INSERT ON outbox TO writers", "CREATE ROLE app IN ROLE writers, pg_read_all_data",
		"CREATE ROLE keeper", "ALTER TABLE inbox OWNER TO keeper", "CREATE ROLE chief SUPERUSER")
	p.passes("exposure")

	for _, group := range []string{`"Readers"`, "staff", "writers", "keeper", "chief", p.role, "pg_read_all_data", "pg_write_all_data"} {
		for _, role := range []string{"anon", "authenticated"} {
			p.exec("GRANT " + group + " TO " + role)
			p.revokeExposure("role "+role, "REVOKE "+group+" FROM "+role)
		}
	}

	p.exec("GRANT writers TO anon", "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY", "CREATE POLICY relay ON outbox TO "+p.role+" USING (true)")
	p.passes("exposure")

	p.exec("GRANT anon TO authenticated", "GRANT staff TO anon")
	p.revokeExposure("REVOKE staff FROM anon")
}

func TestPostgres_RolesThatCanSetTheSequences(t *testing.T) {
	t.Parallel()
	p := onPostgres(t, testenv.Postgres(t))
	p.exec("CREATE TABLE orders (id bigint GENERATED ALWAYS AS IDENTITY)", "GRANT ALL ON orders_id_seq TO PUBLIC",
		"GRANT USAGE, SELECT ON outbox_id_seq TO PUBLIC")
	p.passes("exposure")

	p.exec("ALTER SEQUENCE outbox_audit_id_seq RENAME TO renamed", "GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO PUBLIC")
	p.revokeExposure("public.outbox_id_seq")
	var left string
	err := p.owner.QueryRow(`SELECT coalesce(string_agg(sequencename, ' '), '') FROM pg_sequences
		WHERE has_sequence_privilege('public', format('%I.%I', schemaname, sequencename), 'USAGE, SELECT, UPDATE')`).Scan(&left)
	if err != nil || left != "orders_id_seq" {
		t.Errorf("PUBLIC can use %q, want only the application's sequence (%v)", left, err)
	}
}

func TestPostgres_DoorbellFunctionOfAFormerOwner(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	p := onPostgres(t, pg)
	p.Doorbell = true
	p.exec("ALTER FUNCTION outbox_commit_order() OWNER TO " + pg.Role(t, ""))
	p.cure(p.finds("doorbell", doctor.Action, "outbox_commit_order()", "not woken"), "ALTER FUNCTION")
}
