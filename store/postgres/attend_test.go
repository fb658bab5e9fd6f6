package postgres

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/internal/attendtest"
)

const advisoryLocks = ` FROM pg_locks WHERE locktype = 'advisory' AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`

func TestAttend_BehindAPoolerOnlyWatches(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, databaseOption{pooler: &testenv.PgBouncerConfig{PoolMode: "transaction", PoolSize: 2}})
	s := newSetup(t, option{in: d})
	pooled, direct := s.open(t), s.open(t, func(c *Config) { c.URL = s.relay })
	a, b := attendtest.Join(t, pooled, "a"), attendtest.Join(t, direct, "b")
	if a.Attends || !b.Attends {
		t.Errorf("attends behind the pooler: %v, directly: %v", a.Attends, b.Attends)
	}
	if absent := attendtest.Attend(t, pooled, a.Fence, b); len(absent) != 0 {
		t.Errorf("absent: %q", absent)
	}
	must(t, direct.Close())
	eventually(t, "b is absent", func() bool { return len(attendtest.Attend(t, pooled, a.Fence, b)) == 1 })
	if n := s.Count(t, `SELECT count(*)`+advisoryLocks); n != 0 {
		t.Errorf("%d advisory locks", n)
	}
}

func TestAttend_IsRestoredAfterItsSessionWasTerminated(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	one, two := s.open(t), s.open(t)
	a := attendtest.Join(t, one, "a")
	s.Exec(t, `SELECT pg_terminate_backend(pid)`+advisoryLocks)
	b := attendtest.Join(t, two, "b")
	eventually(t, "a is absent", func() bool { return len(attendtest.Attend(t, two, b.Fence, a)) == 1 })
	if _, err := one.Attend(t.Context(), a.Fence, []driver.Member{b}); err == nil || errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("attend over the terminated session: %v", err)
	}
	if attendtest.Renew(t, one, a.Fence).Attends {
		t.Error("attends without its lock")
	}
	attendtest.Attend(t, one, a.Fence, b)
	if absent := attendtest.Attend(t, two, b.Fence, a); len(absent) != 0 || !attendtest.Renew(t, one, a.Fence).Attends {
		t.Errorf("not restored; absent: %q", absent)
	}
}

func TestAttend_LeavesNoLocksOfEndedLeases(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	for i := range 10 {
		m := attendtest.Join(t, store, fmt.Sprint(i))
		if i%2 == 0 {
			attendtest.Attend(t, store, m.Fence)
		}
		if n := s.Count(t, `SELECT count(*)`+advisoryLocks); n != 1 || !attendtest.Renew(t, store, m.Fence).Attends {
			t.Fatalf("lease %d: %d advisory locks, or it does not attend", i, n)
		}
		must(t, store.Leave(t.Context(), m.Fence))
	}
}

func TestAttend_ASoleRelayNeedsNoRoundTrip(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	a := attendtest.Join(t, store, "a")
	s.Exec(t, `SELECT pg_terminate_backend(pid)`+advisoryLocks)
	eventually(t, "the session is gone", func() bool { return s.Count(t, `SELECT count(*)`+advisoryLocks) == 0 })
	attendtest.Attend(t, store, a.Fence) // a statement would fail
}

func TestAttend_IsUnsupportedWithoutTheRightToLock(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, `REVOKE EXECUTE ON FUNCTION pg_try_advisory_lock(bigint) FROM PUBLIC`)
	store := s.open(t)
	f, err := store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "a"}, Claim: spec.ClaimLanes})
	must(t, err)
	if _, err := store.Attend(t.Context(), f, nil); !errors.Is(err, errors.ErrUnsupported) || attendtest.Renew(t, store, f).Attends {
		t.Errorf("attend: %v", err)
	}
}

func TestRenew_RaisesTheBeatAfterTheClockSteppedBack(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	a := attendtest.Join(t, store, "a")
	s.Exec(t, `UPDATE {{relay}} SET beat = beat + 2 * 3600000`)
	if m := attendtest.Renew(t, store, a.Fence); m.Beat <= a.Beat+2*3600000 || m.Silent != 0 || !m.Attends {
		t.Errorf("%+v after %+v", m, a)
	}
}

func TestJoin_EndsALongSilentRivalAtFirstSight(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	attendtest.Join(t, s.open(t), "renewed")
	s.Exec(t, fmt.Sprintf(`UPDATE {{relay}} SET beat = beat - 2 * %d`, (2*time.Minute).Milliseconds()))
	s.Exec(t, `INSERT INTO {{relay}} (instance, epoch, beat, host, version, started_at) VALUES ('joined', 1, 0, '', '', now() - interval '2 minutes')`)
	m := driver.Member{Fence: driver.Fence{Instance: "b"}, Claim: spec.ClaimCompeting}
	if _, err := s.open(t).Join(t.Context(), m); err != nil {
		t.Errorf("first join: %v", err)
	}
}

// The switchover check may inherit the connection, and would keep every relay from the spare lease.
func TestResetSession_FreesTheSpareLease(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	if held, _, err := store.leaser.HoldSpare(t.Context()); !held {
		t.Fatalf("the spare lease is not held: %v", err)
	}
	conn, err := store.db.acquireFor(t.Context(), connpool.Lease)
	must(t, err)
	defer conn.Discard()
	must(t, resetSession(conn.Value))
	if n := s.Count(t, `SELECT count(*)`+advisoryLocks); n != 0 {
		t.Errorf("%d advisory locks", n)
	}
}
