package postgres

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/store/internal/attendtest"
)

func (s *setup) sessions(t *testing.T, condition string) int {
	return int(s.Count(t, `SELECT count(*) FROM pg_stat_activity WHERE usename = $1 AND `+condition, s.relayRole))
}

func TestPool_StuckCallsKeepToTheLimitAndLeaveTheLeaseAlone(t *testing.T) {
	t.Parallel()
	const limit = 5
	s := newSetup(t, option{})
	store, peer := s.open(t, func(c *Config) { c.MaxConnections = limit }), s.open(t, func(c *Config) { c.URL = s.admin })
	listen(t, store)
	a, b := attendtest.Join(t, store, "a"), attendtest.Join(t, peer, "b")
	tx, err := s.DB.BeginTx(t.Context(), nil)
	must(t, err)
	defer tx.Rollback()
	_, err = tx.Exec(s.names.Expand("postgres", `LOCK TABLE {{outbox}}`))
	must(t, err)
	var stuck sync.WaitGroup
	for range 5 * limit {
		stuck.Go(func() {
			if _, err := store.Report(t.Context()); err != nil {
				t.Errorf("report: %v", err)
			}
		})
		stuck.Go(func() {
			if _, err := store.Resolve(t.Context(), `SELECT id, payload FROM outbox WHERE id = ANY($1)`, []storeapi.RowID{storeapi.IntID(1)}, nil); err != nil {
				t.Errorf("resolve: %v", err)
			}
		})
	}
	eventually(t, "all room is taken", func() bool { return s.sessions(t, "wait_event_type = 'Lock'") >= limit-2 })
	attendtest.Attend(t, store, a.Fence, b)
	a = attendtest.Renew(t, store, a.Fence)
	if n, absent := s.sessions(t, "true"), attendtest.Attend(t, peer, b.Fence, a); n > limit || len(absent) > 0 {
		t.Errorf("%d sessions with a limit of %d; absent: %q", n, limit, absent)
	}
	must(t, tx.Rollback())
	stuck.Wait()
	eventually(t, "the relay attends over one connection beside its listener", func() bool {
		attendtest.Attend(t, store, a.Fence, b)
		return s.sessions(t, "true") == 2 && attendtest.Renew(t, store, a.Fence).Attends
	})
}

func TestPool_TheSessionLockOutlastsASlowBorrower(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	a := attendtest.Join(t, store, "a")
	holder := leasePID(t, store)
	borrowed, err := store.db.acquire(t.Context())
	must(t, err)
	attendtest.Attend(t, store, a.Fence)
	store.db.release(borrowed, nil)
	eventually(t, "one connection is left", func() bool { return s.sessions(t, "true") == 1 })
	if n := s.Count(t, `SELECT count(*)`+advisoryLocks); n != 1 || leasePID(t, store) != holder {
		t.Errorf("%d locks are held, or the connection of the lease was replaced", n)
	}
}

func TestPool_TheSessionLockStaysWhereItWasTaken(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	borrowed, err := store.db.acquire(t.Context())
	must(t, err)
	attendtest.Join(t, store, "a")
	store.db.release(borrowed, nil)
	eventually(t, "one connection is left", func() bool { return s.sessions(t, "true") == 1 })
	if n := s.Count(t, `SELECT count(*)`+advisoryLocks); n != 1 {
		t.Errorf("%d locks are held", n)
	}
}

// The pool replaces its connections when the old server becomes read-only, before the URL changes.
func TestPool_AConnectionThatWasGivenUpCountsOnTheOldServer(t *testing.T) {
	t.Parallel()
	blue := newSetup(t, option{})
	green := newSetup(t, option{in: newDatabase(t, databaseOption{migrated: true, rolesOf: blue.database})})
	var url atomic.Pointer[string]
	url.Store(&blue.relay)
	store := blue.open(t, func(c *Config) {
		c.URL, c.URLFunc = "", func(context.Context) (string, error) { return *url.Load(), nil }
	})
	blue.insert(t, 3)
	attendtest.Join(t, store, "a")
	_, err := store.Follow(t.Context())
	must(t, err)
	url.Store(&green.relay)
	store.db.distrust()
	eventually(t, "the lock is released", func() bool { return blue.Count(t, `SELECT count(*)`+advisoryLocks) == 0 })
	if news, err := store.Follow(t.Context()); err != nil || !news.Moved || news.Left != 3 {
		t.Errorf("%+v, %v; want a move that leaves 3 events", news, err)
	}
}

const querySessionState = `SELECT concat_ws(' ', (SELECT string_agg(c, ',') FROM pg_listening_channels() c),
	(SELECT string_agg(name, ',') FROM pg_settings WHERE source = 'session' AND name NOT IN ('application_name', 'client_encoding')),
	(SELECT string_agg(name, ',') FROM pg_prepared_statements WHERE name LIKE 'postrider%'),
	(SELECT string_agg('lock', ',') FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()))`

func TestPooler_SessionsAreLeftAsTheyWereFound(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	pg := testenv.StartPostgres(t, testenv.PGConfig{Settings: map[string]string{"wal_level": "logical"}})
	for _, roundRobin := range []string{"0", "1"} {
		t.Run("server_round_robin="+roundRobin, func(t *testing.T) {
			const size = 3
			d := newDatabase(t, databaseOption{pg: pg, migrated: true, pooler: &testenv.PgBouncerConfig{PoolSize: size, Settings: map[string]string{
				"server_round_robin": roundRobin, "ignore_startup_parameters": "replication",
			}}})
			s := newSetup(t, option{in: d})
			s.pg.Exec(t, s.admin, s.names.Publication("").CreateSQL())
			states := func() (all []string) { // open transactions make the pooler show each of its sessions
				for range size {
					conn, err := pgx.Connect(t.Context(), s.through(s.relay))
					must(t, err)
					defer closeNow(conn.PgConn())
					results, err := conn.PgConn().Exec(t.Context(), "BEGIN; "+querySessionState).ReadAll()
					must(t, err)
					defer func() { must(t, conn.PgConn().Exec(t.Context(), "ROLLBACK").Close()) }()
					all = append(all, string(results[1].Rows[0][0]))
				}
				return all
			}
			states()

			store := s.open(t, func(c *Config) { c.DirectURL = "" })
			ctx := limitedTo(t, time.Minute)
			attendtest.Join(t, store, "a")
			_, err := store.Fetch(ctx, storeapi.FetchQuery{Rows: 1})
			must(t, err)
			for what, err := range map[string]error{
				"listen": store.Listen(ctx, func() { t.Error("rang") }),
				"tail":   store.Tail(ctx, storeapi.Tail{Timeout: time.Minute, Waiting: func(error) {}}),
			} {
				if !strings.Contains(errclass.HintOf(err), "direct_url") {
					t.Errorf("%s: %v", what, err)
				}
			}
			if left := strings.Join(states(), ""); left != "" {
				t.Errorf("left in the pooler's sessions: %s", left)
			}
		})
	}
}

func TestPooler_TheDoorbellWorksInSessionMode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t, option{in: newDatabase(t, databaseOption{migrated: true, pooler: &testenv.PgBouncerConfig{PoolMode: "session"}})})
	store := s.open(t, func(c *Config) { c.DirectURL = "" })
	rings := listen(t, store)
	before := rings.Load()
	eventually(t, fmt.Sprint("more than ", before, " rings"), func() bool {
		must(t, store.Arm(t.Context()))
		s.insert(t, 1)
		return rings.Load() > before
	})
}
