package operatortest

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestMigrate_TwiceAtOnceRunsOnce(t *testing.T) {
	t.Parallel()
	clitest.EachKindWith(t, "postgres mariadb", func(t *testing.T, d clitest.Database) {
		var wg sync.WaitGroup
		results := make([]clitest.Result, 6)
		for i := range results {
			wg.Go(func() { results[i] = clitest.Program(t, d.Env(), "migrate", "up") })
		}
		wg.Wait()
		all := ""
		for _, r := range results {
			if r.Code != clitest.ExitFine {
				t.Errorf("exit %d\n%s", r.Code, r.Shown())
			}
			all += r.Out
		}
		for _, name := range []string{"ran 00001_outbox.sql", "ran 00002_inbox.sql"} {
			if n := strings.Count(all, name); n > 1 || n == 0 && !d.IsFile() {
				t.Errorf("%s happened %d times:\n%s", name, n, all)
			}
		}
		clitest.Must(t, d.Env(), "migrate", "status")
	})
}

func TestMigrate_SeveralOutboxesInOneDatabase(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		clitest.Must(t, d.Env(), "migrate", "up", "--prefix", "other")
		clitest.Must(t, d.Env(), "migrate", "status", "--prefix", "other")
		clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "x", "--prefix", "other")
		clitest.Contains(t, clitest.Must(t, d.Env(), "status"), "pending 0")
		clitest.Contains(t, clitest.Must(t, d.Env(), "status", "--prefix", "other"), "pending 1")
		clitest.Must(t, d.Env(), "migrate", "down")
		clitest.Contains(t, clitest.Must(t, d.Env(), "status", "--prefix", "other"), "pending 1")
	})
}

func TestMigrate_NamesThatNeedQuotes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, `CREATE SCHEMA "My Tenant"`)
	names := []string{"--schema", "My Tenant", "--prefix", `Out"box`}
	with := func(args ...string) []string { return append(args, names...) }
	clitest.Must(t, d.Env(), with("migrate", "up")...)
	clitest.Must(t, d.Env(), with("write", "--topic", "t", "--payload", "x")...)
	clitest.Must(t, append(d.Env(), "POSTRIDER_BROKER=stdout:"), with("relay", "--once")...)
	clitest.Must(t, d.Env(), with("migrate", "down")...)
}

func TestMigrate_TablesOfAnotherTool(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		d.CreateFile(t)
		d.Exec(t, clitest.Must(t, d.Env(), "migrate", "print", "--format", "sql"))
		clitest.Must(t, append(d.Env(), "POSTRIDER_BROKER=stdout:"), "relay", "--once")
		if out := clitest.Must(t, d.Env(), "migrate", "up"); strings.Contains(out, "ran ") {
			t.Errorf("current tables were migrated:\n%s", out)
		}
		clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"made by another tool", "hint: remove them with that tool"}, "migrate", "down")
	})
}

func TestMigrate_DownRefusesToLoseEvents(t *testing.T) {
	t.Parallel()
	clitest.EachKindWith(t, "postgres", func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "x")
		clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"1 undelivered and 0 dead events would be lost", "hint: "}, "migrate", "down")
		clitest.Contains(t, clitest.Must(t, d.Env(), "status"), "pending 1")
		d.Exec(t, `INSERT INTO outbox_dead (id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts, cause_class, cause)
			SELECT id, event_id, generation, topic, key, content_type, created_at, queued_at, 1, 'permanent', 'x' FROM outbox`)
		d.Exec(t, "DELETE FROM outbox")
		clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"0 undelivered and 1 dead events"}, "migrate", "down")
	})
}

// TestMigrate_DownSeesWhatCommitsMeanwhile: the first look finds nothing, then a
// writer that had begun commits.
func TestMigrate_DownSeesWhatCommitsMeanwhile(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t).Migrated(t)
	tx := d.Begin(t, "INSERT INTO outbox (topic) VALUES ('t')")
	done := make(chan clitest.Result, 1)
	go func() { done <- clitest.Program(t, d.Env(), "migrate", "down") }()
	waitForLockWaiter(t, d)
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	r := <-done
	if r.Code != clitest.ExitFailed {
		t.Errorf("exit %d\n%s", r.Code, r.Shown())
	}
	clitest.Contains(t, r.Errors, "would be lost with the tables; nothing was changed")
	clitest.Contains(t, clitest.Must(t, d.Env(), "status"), "pending 1")
	d.Exec(t, "SELECT FROM outbox_audit, outbox_hold")
	clitest.Must(t, d.Env(), "migrate", "status")
	// The inbox too, though its migration is undone before the outbox's.
	d.Exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', '1')")
	d.Exec(t, "DELETE FROM inbox; DELETE FROM outbox")
	clitest.Contains(t, clitest.Must(t, d.Env(), "migrate", "down"), "00001_outbox.sql", "00002_inbox.sql")
	if left := d.PG.Query(t, d.URL, "SELECT count(*) FROM pg_tables WHERE schemaname = 'public'"); left[0] != "0" {
		t.Errorf("%s tables left", left[0])
	}
}

// TestS50_AMigrationGivesUpWaitingForALock: writers behind it would all stand
// still for as long as it waited.
func TestS50_AMigrationGivesUpWaitingForALock(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t).Migrated(t)
	tx := d.Begin(t, "SELECT count(*) FROM outbox")
	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"locked by other sessions: gave up after 3s", "hint: run it again, or end first what holds the tables: pid "}, "migrate", "down")
	if err := tx.Rollback(); err != nil {
		t.Fatal(err)
	}
	clitest.Must(t, d.Env(), "write", "--topic", "t", "--payload", "x")
}

// waitForLockWaiter returns once some session of the database waits for a lock.
func waitForLockWaiter(t *testing.T, d clitest.Database) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for {
		waiting := d.PG.Query(t, d.URL, "SELECT count(*) FROM pg_locks l JOIN pg_stat_activity a USING (pid) WHERE NOT l.granted AND l.locktype = 'relation' AND a.datname = current_database()")
		if waiting[0] != "0" {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatal("nobody waits for a lock")
		case <-time.After(5 * time.Millisecond):
		}
	}
}

func TestMigrateDown_KeepsAnInboxThatRemembersSomething(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		clitest.Must(t, d.Env(), "migrate", "up", "--prefix", "other")
		d.Exec(t, "INSERT INTO inbox (consumer, identity) VALUES ('billing', '1')")
		clitest.Must(t, d.Env(), "migrate", "down") // it made the inbox, and the other's consumer uses it
		d.Exec(t, "UPDATE inbox SET identity = '2'")
		clitest.Must(t, d.Env(), "migrate", "up")
		clitest.Must(t, d.Env(), "migrate", "status")
		d.Exec(t, "DELETE FROM inbox")
		d.Exec(t, "INSERT INTO inbox_dead (consumer, identity, topic, class, cause) VALUES ('billing', '1', 't', 'rejected', 'no such order')")
		clitest.Must(t, d.Env(), "migrate", "down")
		clitest.Must(t, d.Env(), "migrate", "up")
		d.Exec(t, "DELETE FROM inbox_dead")
		clitest.Must(t, d.Env(), "migrate", "down")
	})
}

// A schema for each tenant: one that cannot be migrated does not keep the others from
// being so.
func TestMigrate_OverAPatternOfSchemas(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, `CREATE SCHEMA tenant_a; CREATE SCHEMA "tenant_B"; CREATE SCHEMA tenant_broken; CREATE SCHEMA other;
		CREATE TABLE tenant_broken.outbox (theirs int)`)
	all := []string{"--schema", "tenant_*"}
	r := clitest.Exits(t, clitest.ExitFailed, d.Env(), append([]string{"migrate", "up"}, all...)...)
	clitest.Contains(t, r.Errors, `tenant_broken`)
	d.Exec(t, `DROP SCHEMA tenant_broken CASCADE`)
	clitest.Contains(t, clitest.Must(t, d.Env(), append([]string{"migrate", "up"}, all...)...), `/tenant_a": nothing to do`, `/tenant_B": nothing to do`)
	clitest.Must(t, d.Env(), append([]string{"migrate", "status"}, all...)...)
	clitest.Must(t, d.Env(), "write", "--schema", "tenant_B", "--topic", "t", "--payload", "x")
	clitest.Must(t, append(d.Env(), "POSTRIDER_BROKER=stdout:"), "relay", "--once", "--schema", "tenant_B")
	clitest.Exits(t, clitest.ExitFailed, d.Env(), "migrate", "status", "--schema", "other")
	clitest.Contains(t, clitest.Program(t, d.Env(), "migrate", "up", "--schema", "nobody_*").Errors, "no schema matches")
	clitest.Must(t, d.Env(), append([]string{"migrate", "down"}, all...)...)
}

func TestMigrate_SeveralPrefixesAtOnceShareTheInbox(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		var runs sync.WaitGroup
		for _, prefix := range []string{"outbox", "a", "b"} {
			runs.Go(func() {
				if r := clitest.Program(t, d.Env(), "migrate", "up", "--prefix", prefix); r.Code != clitest.ExitFine {
					t.Errorf("prefix %s: %s", prefix, r.Shown())
				}
			})
		}
		runs.Wait()
	})
}

func TestMigrateDown_RefusesTheTablesOfALaterRelease(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		d.Migrated(t).Exec(t, "INSERT INTO outbox_schema (version) VALUES (99)")
		clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"cannot undo migration 99", "newer release"}, "migrate", "down")
		clitest.Must(t, d.Env(), "migrate", "status")
	})
}
