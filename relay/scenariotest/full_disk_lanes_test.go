package scenariotest

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/lockstore"
	"github.com/postrider/postrider/relay/memory"
)

// The table cannot record the eviction, so the holder of the spare lease borrows the lanes.
func TestFullDisk_OnlyTheLanesOfADeadRelayAreBorrowed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		disk, _, full := w.fullDisk(lockstore.NoLanes)
		disk.Fill(lockstore.NoLanes, 0)
		first, second, dying := w.node(nil, full), w.node(nil, full), w.node(nil, full)
		w.until(time.Minute, "a share for each relay", func() bool {
			return min(first.lanes(), second.lanes(), dying.lanes()) == storeapi.AllLanes.Len()/3
		})
		disk.Fill(lockstore.NoLanes, time.Hour)
		dying.stop() // its lease stays in the table
		time.Sleep(3 * defaultLease)
		if a, b := first.lanes(), second.lanes(); a+b != storeapi.AllLanes.Len() {
			t.Errorf("the living relays serve %d and %d lanes", a, b)
		}
		w.write("orders", keys(40), 2)
		w.drained(defaultLease)
		w.check(keys(40), 2)
	})
}

// The second relay can join, but the table cannot record that the first gives it any lanes.
func TestFullDisk_LanesThatCannotBeReleasedAreStillServed(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		disk, _, full := w.fullDisk(lockstore.NoLanes)
		disk.Fill(lockstore.NoLanes, 0)
		first := w.node(nil, full)
		w.until(time.Minute, "all lanes", func() bool { return first.lanes() == storeapi.AllLanes.Len() })
		disk.Fill(lockstore.NoLanes, time.Hour)
		second := w.node(nil, full)
		time.Sleep(2 * defaultLease)
		w.write("orders", keys(40), 2)
		w.drained(defaultLease)
		w.check(keys(40), 2)

		disk.Fill(lockstore.NoLanes, 0)
		w.until(time.Minute, "the handover", func() bool { return second.lanes() == storeapi.AllLanes.Len()/2 })
	})
}

// A statement that times out loses its connection. A second connection, which stands in for a busy one,
// is refused the lock. Only the holder knows that the bad event was sent, so any handover repeats it.
func TestFullDisk_TheSpareLeaseOutlastsItsSession(t *testing.T) {
	t.Parallel()
	for name, answer := range map[string]error{"timeout": context.DeadlineExceeded, "refusal": nil} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				var refusals atomic.Int64
				w := newWorld(t, refusingBad(&refusals))
				disk, _, full := w.fullDisk(lockstore.OnlyDeletes)
				w.put("orders", "failing", "bad")
				holder := w.node(nil, full)
				w.until(time.Minute, "the refusal", func() bool { return refusals.Load() > 0 })
				w.node(nil, full)
				w.node(nil, full)
				for range 3 {
					time.Sleep(2 * defaultLease)
					disk.CutHolder(defaultLease/2, answer)
				}
				w.write("orders", keys(5), 20)
				time.Sleep(2 * defaultLease)
				w.onlyPending("failing", 1)
				if repeated := w.firsts(keys(5), 20); repeated > 0 || refusals.Load() != 1 || holder.lanes() != storeapi.AllLanes.Len() {
					t.Errorf("%d duplicates and %d refusals, and the holder has %d lanes", repeated, refusals.Load(), holder.lanes())
				}
			})
		})
	}
}

func TestFullDisk_ASpareLeaseThatIsNotRegainedMoves(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		disk, _, full := w.fullDisk(lockstore.OnlyDeletes)
		holder := w.node(nil, full)
		w.until(time.Minute, "all lanes", func() bool { return holder.lanes() == storeapi.AllLanes.Len() })
		second, third := w.node(nil, full), w.node(nil, full)
		time.Sleep(defaultLease)
		disk.CutHolder(time.Hour, nil)
		w.until(defaultLease*3/2, "the takeover", func() bool {
			return holder.lanes() == 0 && second.lanes()+third.lanes() == storeapi.AllLanes.Len()
		})
		w.write("orders", keys(40), 2)
		w.drained(defaultLease)
		w.check(keys(40), 2)
	})
}
