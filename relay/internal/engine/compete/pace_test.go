package compete

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay/internal/engine/env"
)

// Retries that pass make room for those behind them, so they are no reason for longer back-offs.
func TestClaimPace_BackOffsGrowOnlyWhileRetriesKeepFailing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &claimPace{Env: &env.Env{}}
		retries := func(delivered int) time.Duration {
			cl := &claim{full: true, claimed: 100, retries: 100, failed: 100, troubled: true, deferred: true}
			for range delivered {
				cl.Deliver(nil)
			}
			p.after(cl, time.Second)
			time.Sleep(10 * time.Second)
			return p.leastWait()
		}
		if wait := retries(10); wait < 10*time.Second {
			t.Errorf("the least wait is %v after retries that failed", wait)
		}
		if wait := retries(75); wait != 0 {
			t.Errorf("the least wait is %v after retries that passed", wait)
		}
	})
}
