package mysql

import (
	"sync"
	"testing"

	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/attendtest"
)

func TestPool_TheNamedLockStaysWhereItWasTaken(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		store := newSetup(t, d, outbox.Names{}).open(t)
		borrowed, err := store.db.pool.Acquire(t.Context(), work)
		must(t, err)
		a := attendtest.Join(t, store, "a")
		borrowed.Release()
		must(t, store.db.run(t.Context(), leases, bind("SELECT IS_USED_LOCK(?) <=> CONNECTION_ID()", lockName(a.Fence)), func(v row) error {
			if integer(v[0]) != 1 {
				t.Error("the connection of the lease lacks the lock")
			}
			return nil
		}))
	})
}

func TestPool_StuckCallsKeepToTheLimitAndLeaveTheLeaseAlone(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		const limit = connpool.Least
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t, func(c *Config) { c.MaxConnections = limit })
		a := attendtest.Join(t, store, "a")
		gate, err := s.DB.Conn(t.Context())
		must(t, err)
		defer gate.Close()
		name := textValue("gate " + lockName(a.Fence))
		_, err = gate.ExecContext(t.Context(), bind("DO GET_LOCK(?, 0)", name))
		must(t, err)
		wait := bind("DO GET_LOCK(?, 600), RELEASE_LOCK(?)", name, name)
		waiting := func() int {
			return int(s.Count(t, bind("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO = ?", textValue(wait))))
		}
		var stuck sync.WaitGroup
		for i := range 10 * limit {
			stuck.Go(func() {
				if err := store.db.run(t.Context(), []connpool.Kind{work, report, resolves}[i%3], wait); err != nil {
					t.Error(err)
				}
			})
		}
		eventually(t, "all room is taken", func() bool { return waiting() >= limit-1 })
		if attendtest.Renew(t, store, a.Fence); waiting() != limit-1 {
			t.Errorf("%d calls run beside the lease with a limit of %d", waiting(), limit)
		}
		_, err = gate.ExecContext(t.Context(), bind("DO RELEASE_LOCK(?)", name))
		must(t, err)
		stuck.Wait()
		eventually(t, "the relay attends", func() bool {
			attendtest.Attend(t, store, a.Fence)
			return attendtest.Renew(t, store, a.Fence).Attends
		})
	})
}
