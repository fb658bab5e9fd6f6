package postgres

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
)

// While a synchronous standby is away, a writer's commit is in the log and no session sees it.
// Only that writer and renewals wait for the standby here, so that relay and test go on meanwhile.
func TestTail_ACommitWaitsForItsSynchronousStandby(t *testing.T) {
	t.Parallel()
	pg := testenv.StartPostgres(t, testenv.PGConfig{SyncReplica: true, Settings: map[string]string{"synchronous_commit": "local", "autovacuum": "off"}})
	standby := pg.Standby(t)
	pg.Exec(t, pg.Admin(), "CHECKPOINT") // it is the checkpointer that tells writers of the standby
	d := newDatabase(t, databaseOption{pg: pg, roles: "ALTER ROLE %s REPLICATION"})

	// stuck commits "first", padded, while the standby is away. What it returns brings the
	// standby back, and writes "second" right behind.
	stuck := func(t *testing.T, s *setup, bytes string) (finish func(served)) {
		standby.Pause()
		t.Cleanup(standby.Resume)
		done := make(chan error, 1)
		go func() {
			done <- run(t, s.writer, s.names.Expand(outbox.Postgres, `BEGIN; SET LOCAL synchronous_commit = on;
				INSERT INTO {{outbox}} (topic, key, payload) VALUES ('t', 'k', rpad('first', `+bytes+`)::bytea); COMMIT;
				INSERT INTO {{outbox}} (topic, key, payload) VALUES ('t', 'k', 'second')`))
		}()
		eventually(t, "the commit waits", func() bool {
			return s.Count(t, `SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = $1`, s.writerRole) == 1
		})
		return func(r served) {
			s.Exec(t, `INSERT INTO {{outbox}} (topic) VALUES ('other')`)
			eventually(t, "others go on", func() bool { return s.Count(t, `SELECT count(*) FROM {{outbox}}`) == 0 })
			time.Sleep(1500 * time.Millisecond) // a relay that trusts the stream too early has stopped polling by then
			if sent := r.sent(); len(sent) > 0 {
				t.Errorf("sent before it was certain: %q", sent)
			}
			standby.Resume()
			must(t, <-done)
			r.expect(t, "first", "second")
			r.streams(t, s)
		}
	}

	for name, bytes := range map[string]string{"in the stream": "10", "dropped for room before it is visible": "200000"} {
		t.Run(name, func(t *testing.T) {
			s := d.tailed(t)
			r := serveTail(t, s.store(t))
			r.streams(t, s)
			stuck(t, s, bytes)(r)
		})
	}

	// A slot waits for the transactions that are open, then for those that have begun meanwhile,
	// and not for a third round: a commit of that is older than the stream.
	t.Run("while the slot waits for an old transaction", func(t *testing.T) {
		s := d.tailed(t)
		awaitOld, endOld := s.openTransaction(t)
		r := serveTail(t, s.store(t))
		awaitOld()
		eventually(t, "the reason", func() bool {
			return s.Count(t, `SELECT count(*) FROM {{relay}} WHERE report LIKE '%old transaction%'`) == 1
		})
		awaitNext, endNext := s.openTransaction(t)
		endOld()
		awaitNext()
		finish := stuck(t, s, "10")
		endNext()
		eventually(t, "tailing", func() bool { return r.status(t).Tailing })
		finish(r)
	})

	t.Run("the relay does not stand in for it", func(t *testing.T) {
		name := pg.Query(t, pg.Admin(), "SHOW synchronous_standby_names")[0]
		store := d.tailed(t).open(t, func(c *Config) { c.ApplicationName = name })
		startTail(t, store, storetest.Patience).failed(t, "synchronous_standby_names")
	})
}

// openTransaction begins a transaction with an id. awaited returns when somebody waits for it.
func (s *setup) openTransaction(t *testing.T) (awaited, end func()) {
	var xid string
	tx, err := s.db.BeginTx(t.Context(), nil)
	if err == nil {
		err = tx.QueryRowContext(t.Context(), `SELECT pg_current_xact_id()::text`).Scan(&xid)
	}
	must(t, err)
	awaited = func() {
		eventually(t, "the slot waits", func() bool {
			return s.Count(t, `SELECT count(*) FROM pg_locks WHERE NOT granted AND transactionid::text = $1`, xid) > 0
		})
	}
	return awaited, func() { _ = tx.Rollback() }
}
