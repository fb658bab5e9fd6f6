package postgres

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
)

// Patroni's strict mode replaces the name of its last standby by * when that standby fails. The
// relay's ordinary sessions are held up here, so that no check can end the stream in time.
func TestTail_NeverConfirmsACommitInPlaceOfAStandby(t *testing.T) {
	t.Parallel()
	pg := testenv.StartPostgres(t, testenv.PGConfig{Settings: map[string]string{
		"synchronous_commit": "local", "synchronous_standby_names": "gone", "autovacuum": "off",
	}})
	s := newDatabase(t, databaseOption{pg: pg, roles: "ALTER ROLE %s REPLICATION"}).tailed(t)
	proxy := testenv.Proxy(t, pg.Addr())
	startTail(t, s.open(t, func(c *Config) { c.URL, c.DirectURL = proxy.URL(t, s.relay), s.relay }), 10*time.Second)
	logEnd := func() string { return pg.Query(t, s.admin, `SELECT pg_current_wal_flush_lsn()`)[0] }
	slotPassed := func(position string) bool {
		return s.Count(t, `SELECT count(*) FROM pg_replication_slots WHERE confirmed_flush_lsn >= $1::text::pg_lsn`, position) == 1
	}
	awaitReport := func(condition string) {
		now := pg.Query(t, s.admin, `SELECT clock_timestamp()::text`)[0]
		eventually(t, "a report with "+condition, func() bool {
			return s.Count(t, `SELECT count(*) FROM pg_stat_replication WHERE reply_time > $1::text::timestamptz AND `+condition, now) == 1
		})
	}
	s.Exec(t, `INSERT INTO {{outbox}} (topic) VALUES ('t')`)
	before := logEnd()
	eventually(t, "the slot advances while no commit waits", func() bool { return slotPassed(before) })

	levels := []string{"remote_write", "on", "remote_apply"}
	done := make(chan error, len(levels))
	for _, level := range levels {
		go func() {
			done <- run(t, s.writer, s.names.Expand(outbox.Postgres,
				`BEGIN; SET LOCAL synchronous_commit = `+level+`; INSERT INTO {{outbox}} (topic) VALUES ('t'); COMMIT`))
		}()
	}
	allWait := func() bool {
		return int(s.Count(t, `SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`)) == len(levels)
	}
	eventually(t, "the commits wait", allWait)
	end := logEnd()
	for range 3 { // checks run meanwhile
		awaitReport(`write_lsn >= '` + end + `'`)
	}
	if slotPassed(end) {
		t.Error("the slot has passed commits that wait")
	}

	proxy.Pause()
	defer proxy.Resume()
	pg.Exec(t, s.admin, `ALTER SYSTEM SET synchronous_standby_names = '*'`)
	pg.Exec(t, s.admin, `SELECT pg_reload_conf()`)
	for range 2 {
		awaitReport(`current_setting('synchronous_standby_names') = '*'`)
	}
	if !allWait() {
		t.Error("a commit has returned without a standby")
	}
	pg.Exec(t, s.admin, `SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`)
	for range levels {
		must(t, <-done)
	}
}

func TestLogProgress_AdvancesBesideOverlappingTransactions(t *testing.T) {
	var p logProgress
	for i, step := range []struct {
		open []string
		safe uint64
	}{{nil, 1}, {[]string{"a"}, 1}, {[]string{"a", "b"}, 1}, {[]string{"b", "c"}, 2}, {[]string{"d"}, 4}, {nil, 6}} {
		p.advance(uint64(i+1), step.open)
		if got := p.safe.Load(); got != step.safe {
			t.Errorf("at position %d with %v open, %d is safe, want %d", i+1, step.open, got, step.safe)
		}
	}
}
