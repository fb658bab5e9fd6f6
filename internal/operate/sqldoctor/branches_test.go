//go:build unix

package sqldoctor_test

import (
	"testing"

	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// refusesCopies makes a unique index, wants it to be found, and drops it.
func (p *patient) refusesCopies(table, definition, drop string) {
	p.t.Helper()
	p.exec("CREATE UNIQUE INDEX topic_once ON " + table + " " + definition)
	p.finds(doctor.BranchesCheck, doctor.Action, "unique index topic_once", "add the column topic")
	p.exec("DROP INDEX topic_once" + drop)
}

func (p *patient) withBranches() *patient {
	p.t.Helper()
	p.Branched = true
	p.exec("CREATE UNIQUE INDEX harmless ON outbox (event_id, topic)", "CREATE INDEX plain ON outbox (event_id)")
	p.passes(doctor.BranchesCheck)
	return p
}

func TestBranches_UniqueIndexesInSQLite(t *testing.T) {
	t.Parallel()
	p := onSQLite(t).withBranches()
	p.refusesCopies("outbox", "(event_id)", "")
	p.refusesCopies("outbox", "(headers ->> 'id') WHERE headers IS NOT NULL", "")
	p.refusesCopies("outbox_delivered", "(event_id, generation)", "")
}

func TestBranches_UniqueIndexesInPostgres(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := onPostgres(t, testenv.Postgres(t)).withBranches()
	p.refusesCopies("outbox", "(event_id) INCLUDE (topic)", "")
	p.refusesCopies("outbox", "((headers ->> 'id')) WHERE headers IS NOT NULL", "")
	p.refusesCopies("outbox_delivered", "(slot, event_id)", "")

	p.exec("CREATE SCHEMA tenant_a", "CREATE TABLE tenant_a.outbox (event_id uuid UNIQUE)")
	p.passes(doctor.BranchesCheck)
	p.Schemas = "tenant_*"
	p.finds(doctor.BranchesCheck, doctor.Action, "tenant_a.outbox")
}

func TestBranches_UniqueIndexesInMariaDB(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := onMySQL(t, testenv.MariaDB(t)).withBranches()
	p.refusesCopies("outbox", "(event_id)", " ON outbox")
	p.refusesCopies("outbox_dead", "(event_id, generation)", " ON outbox_dead")
}

// versionPrivileges checks that a missing DELETE on the version table is found at the setup, because
// each conversion needs it. Branches need nothing beyond the printed grants.
func (p *patient) versionPrivileges() {
	p.t.Helper()
	p.exec("REVOKE DELETE ON outbox_version FROM " + p.role)
	p.finds("setup", doctor.Action, "outbox_version", "lacks DELETE", "grants")
	p.exec("GRANT DELETE ON outbox_version TO " + p.role)
	p.passes(doctor.BranchesCheck)
}

func TestBranches_PrivilegesInPostgres(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onPostgres(t, testenv.Postgres(t)).withBranches().versionPrivileges()
}

func TestBranches_PrivilegesInMariaDB(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	onMySQL(t, testenv.MariaDB(t)).withBranches().versionPrivileges()
}
