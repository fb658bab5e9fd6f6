package adopted

import (
	"database/sql"
	"sync"
	"testing"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// With one session for all, whoever asked for a second within a transaction would hang.
func TestS37_ABacklogIsReadThroughOneSessionOfAPoolerAndLeavesNoSetting(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	d := postgresOn(t, pg).schema(t)
	d.url = testenv.PgBouncer(t, pg, testenv.PgBouncerConfig{PoolSize: 1}).URL(d.url)
	d.connect = func(t testing.TB) *sql.DB { return openPostgres(t, d.url) }
	s := d.open(t, backlog(t, d, 200, false))
	var all sync.WaitGroup
	for range 2 * conns {
		all.Go(func() {
			if f, err := s.Fetch(t.Context(), relay.FetchQuery{Rows: 100}); err != nil || len(f.Rows) != 100 || !f.More {
				t.Errorf("fetched %d rows, more %t: %v", len(f.Rows), f.More, err)
			}
			if r, err := s.Report(t.Context()); err != nil || r.PendingEvents != 200 {
				t.Errorf("reported %d rows: %v", r.PendingEvents, err)
			}
		})
	}
	all.Wait()
	const changed = `SELECT count(*) FROM pg_settings WHERE setting <> reset_val
		AND name IN ('jit', 'enable_sort', 'idle_in_transaction_session_timeout')`
	var n int
	if err := s.cfg.DB.QueryRowContext(t.Context(), changed).Scan(&n); err != nil || n != 0 {
		t.Errorf("%d settings stay in the session: %v", n, err)
	}
}
