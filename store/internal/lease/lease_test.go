package lease

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay/driver"
)

func TestWatcher_ReportsRowsThatStayUnchanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		row := func(instance string, epoch, beat int64) driver.Member {
			return driver.Member{Fence: driver.Fence{Instance: instance, Epoch: epoch}, Beat: beat}
		}
		var w Watcher
		rows := []driver.Member{row("idle", 1, 1), row("renewed", 1, 1), row("rejoined", 1, 1), row("removed", 1, 1)}
		w.Stale(rows, time.Minute)
		time.Sleep(time.Minute - 1)
		if stale := w.Sweep(rows[:3], time.Minute); len(stale) != 0 {
			t.Errorf("stale too early: %v", stale)
		}
		w.Stale(rows[1:2], time.Minute) // a partial list must not forget "idle"
		time.Sleep(time.Nanosecond)
		rows[1].Beat++
		rows[2].Epoch++
		if stale := w.Stale(rows, time.Minute); len(stale) != 1 || stale[0].Instance != "idle" {
			t.Errorf("stale: %v, want only idle", stale)
		}
	})
}

func TestWatcher_CountsReportedSilenceAtFirstSightOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Watcher
		rows := []driver.Member{{Fence: driver.Fence{Instance: "a"}, Beat: 1, Silent: 50 * time.Second}}
		if stale := w.Stale(rows, time.Minute); len(stale) != 0 {
			t.Errorf("stale too early: %v", stale)
		}
		time.Sleep(10 * time.Second)
		if stale := w.Stale(rows, time.Minute); len(stale) != 1 {
			t.Error("the reported silence was not counted")
		}
		rows[0].Beat, rows[0].Silent = 2, time.Hour
		if stale := w.Stale(rows, time.Minute); len(stale) != 0 {
			t.Errorf("stale after a step of the database's clock: %v", stale)
		}
	})
}
