package scenariotest

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/lockstore"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func TestFullDisk_ARefusedEventKeepsItsLimitOfAttempts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const attempts = 3
		w := newWorld(t, memory.ServerConfig{})
		var refusals atomic.Int64
		w.failWith(relay.Rejected(errRefused), func(e relay.Event) bool {
			if e.Key == "failing" {
				refusals.Add(1)
			}
			return e.Key == "failing"
		})
		disk, _, full := w.fullDisk(lockstore.NoMarks)
		w.put("orders", "other", "other")
		w.node(nil, full, routed(relay.Route{MaxAttempts: attempts, OnFailure: relay.OnFailureDeadLetter}))
		w.drained(time.Second)
		w.put("orders", "failing", "bad")
		time.Sleep(30 * time.Second)
		disk.Fill(lockstore.NoMarks, 0)
		w.drained(time.Minute)
		if dead := len(w.db.Dead()); refusals.Load() != attempts || dead != 1 {
			t.Errorf("%d refusals and %d dead letters, want %d and 1", refusals.Load(), dead, attempts)
		}
	})
}
