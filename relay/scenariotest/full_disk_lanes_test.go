package scenariotest

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/lockstore"
	"github.com/postrider/postrider/relay"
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
			return min(first.lanes(), second.lanes(), dying.lanes()) == relay.AllLanes.Len()/3
		})
		disk.Fill(lockstore.NoLanes, time.Hour)
		dying.stop() // its lease stays in the table
		time.Sleep(3 * defaultLease)
		if a, b := first.lanes(), second.lanes(); a+b != relay.AllLanes.Len() {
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
		w.until(time.Minute, "all lanes", func() bool { return first.lanes() == relay.AllLanes.Len() })
		disk.Fill(lockstore.NoLanes, time.Hour)
		second := w.node(nil, full)
		time.Sleep(2 * defaultLease)
		w.write("orders", keys(40), 2)
		w.drained(defaultLease)
		w.check(keys(40), 2)

		disk.Fill(lockstore.NoLanes, 0)
		w.until(time.Minute, "the handover", func() bool { return second.lanes() == relay.AllLanes.Len()/2 })
	})
}
