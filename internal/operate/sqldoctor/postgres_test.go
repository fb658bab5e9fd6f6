//go:build unix

package sqldoctor_test

import (
	"fmt"
	"testing"

	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestPostgres_HealthyThenBroken(t *testing.T) {
	t.Parallel()
	for _, version := range testenv.PGVersions() {
		p := onPostgres(t, testenv.PostgresVersion(t, version))
		p.Doorbell = true
		p.passes("backlog", "rights", "indexes", "vacuum", "doorbell", "locks", "slots", "durability", "replication", "clock")

		p.exec("ALTER TABLE outbox SET (autovacuum_enabled = off)")
		p.cure(p.finds("vacuum", doctor.Action, "autovacuum is off"), "ALTER TABLE")
		tx, pid := p.begin("LOCK outbox IN SHARE MODE")
		p.finds("locks", doctor.Action, fmt.Sprintf("pid %d ", pid))
		must(0, tx.Rollback())
		p.backlogAndDisk()

		p.exec("REVOKE TRUNCATE ON outbox_delivered_3 FROM "+p.role, "REVOKE INSERT ON outbox_delivered FROM "+p.role,
			"DROP INDEX outbox_hot", "DROP TRIGGER outbox_commit_order ON outbox", "ALTER TABLE outbox SET UNLOGGED")
		p.finds("rights", doctor.Action, "may not empty the history")
		p.finds("rights", doctor.Action, "may not write the history")
		p.finds("indexes", doctor.Action, "outbox_hot is missing")
		p.finds("doorbell", doctor.Note, "no doorbell trigger")
		p.finds("setup", doctor.Action, "unlogged")
		p.exec("DROP TABLE outbox CASCADE")
		p.finds("setup", doctor.Action, "a relay cannot work here", "migrate up")
		p.passes("locks", "durability", "clock")
	}
}

func TestS03_DoctorNamesThePidOfAnOldTransaction(t *testing.T) {
	t.Parallel()
	p := onPostgres(t, testenv.Postgres(t))
	_, writer := p.begin("INSERT INTO outbox (topic, payload) VALUES ('t', '" + canary + "')")
	_, idle := p.begin("SELECT pg_current_xact_id()")
	_, reader := p.begin("SELECT FROM pg_am")
	p.finds("transactions", doctor.Unknown, "pg_read_all_stats")
	p.exec("GRANT pg_read_all_stats TO " + p.role)
	p.passes("transactions") // none is an hour old
	p.MaxAge = 0
	for _, pid := range []int64{idle, reader} {
		p.finds("transactions", doctor.Action, fmt.Sprintf("pid %d holds vacuum back", pid), fmt.Sprintf("pg_terminate_backend(%d)", pid))
	}
	s := p.finds("transactions", doctor.Action, fmt.Sprintf("pid %d ", writer)).Session
	if s.PID != writer || s.AgeSeconds <= 0 || s.State != "idle in transaction" || s.Query != "INSERT INTO outbox (topic, payload) VALUES ( …" {
		t.Errorf("%+v", s)
	}
}

func TestS26_LeftoversOfReindexAndBloat(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	p := onPostgres(t, testenv.Postgres(t))
	tx, _ := p.begin("INSERT INTO outbox (topic) VALUES ('t')") // REINDEX waits for it
	ended := make(chan error, 1)
	go func() {
		_, err := p.owner.ExecContext(t.Context(), "REINDEX INDEX CONCURRENTLY outbox_hot")
		ended <- err
	}()
	p.finds("indexes", doctor.Action, "outbox_hot_ccnew")
	p.exec("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'REINDEX%'")
	if <-ended == nil {
		t.Fatal("REINDEX was not cut off")
	}
	must(0, tx.Rollback())
	p.cure(p.finds("indexes", doctor.Action, "left by a REINDEX"), "DROP INDEX")

	// As a vacuum records it once a large backlog has left.
	p.exec("VACUUM outbox", "UPDATE pg_class SET relpages = 25600 WHERE relname = 'outbox_hot'")
	p.cure(p.finds("indexes", doctor.Note, "outbox_hot takes 200 MiB for 0 rows"), "REINDEX")
}

func TestPostgres_SettingsThatLoseAVisibleCommit(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	p, writer := onPostgres(t, pg), pg.Role(t, "")
	p.exec("ALTER ROLE " + writer + " SET synchronous_commit = off")
	p.passes("durability") // it writes no events
	p.exec("GRANT INSERT ON outbox TO " + writer)
	p.cure(p.finds("durability", doctor.Action, "synchronous_commit is off", writer), "ALTER ROLE")
	p.exec("ALTER ROLE " + p.role + " SET synchronous_commit = off")
	p.usePostgres(p.url)
	p.finds("setup", doctor.Action, "synchronous_commit is off")
}

func TestS35_DoctorNoticesAPooler(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	p := onPostgres(t, pg)
	p.usePostgres(testenv.PgBouncer(t, pg, testenv.PgBouncerConfig{}).URL(p.url))
	p.passes("backlog", "rights", "indexes", "vacuum", "locks", "durability", "clock")
	p.Doorbell = true
	p.finds("doorbell", doctor.Note, "pooler", "direct_url")
}

func TestPostgres_SlotsStandbysAndTwoPhaseCommit(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	pg := testenv.StartPostgres(t, testenv.PGConfig{Settings: map[string]string{"max_prepared_transactions": "2"}})
	p := onPostgres(t, pg)
	p.MaxAge, p.Doorbell = 0, true
	p.finds("setup", doctor.Action, "fsync")
	p.finds("doorbell", doctor.Note, "two-phase commit")
	p.exec("BEGIN; SELECT pg_current_xact_id(); PREPARE TRANSACTION '" + canary + "'")
	p.finds("transactions", doctor.Action, "was prepared")
	p.exec("ROLLBACK PREPARED '"+canary+"'", "SELECT pg_create_physical_replication_slot('forgotten', true)")
	p.exec("SELECT pg_create_physical_replication_slot('wal_retention_slot', true)") // Neon's own
	p.cure(p.finds("slots", doctor.Action, "forgotten has no reader"), "SELECT")

	p.Doorbell = false // its probe commits
	p.exec("ALTER SYSTEM SET synchronous_standby_names = 'gone'", "SELECT pg_reload_conf()")
	p.finds("replication", doctor.Action, "every commit waits")
	p.exec("ALTER SYSTEM SET synchronous_commit = local", "SELECT pg_reload_conf()")
	p.finds("replication", doctor.Action, "synchronous_commit is local")
	p.exec("ALTER SYSTEM RESET ALL", "SELECT pg_reload_conf()")
	p.passes("replication")
	pg.Standby(t)
	p.finds("replication", doctor.Note, "asynchronous")
}
