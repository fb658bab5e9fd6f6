//go:build unix

package doctor_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/doctor"
	"github.com/postrider/postrider/internal/test/testenv"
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

func TestPostgres_DoorbellFunctionOfAFormerOwner(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	p := onPostgres(t, pg)
	p.Doorbell = true
	p.exec("ALTER FUNCTION outbox_ring() OWNER TO " + pg.Role(t, ""))
	p.cure(p.finds("doorbell", doctor.Action, "outbox_ring()", "not woken"), "ALTER FUNCTION")
}
