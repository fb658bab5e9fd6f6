package relay_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func TestCompeting_AFullBatchLoopsAgainAtOnceOtherwiseItSleeps(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		whenFull string
		verdict  error
		tries    int64
	}{
		"accepted":     {relay.WhenFullAgain, nil, 25},
		"refused":      {relay.WhenFullAgain, relay.Rejected(errRefused), 25},
		"told to wait": {relay.WhenFullWait, nil, 10},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var tries atomic.Int64
				w := newWorld(t, memory.ServerConfig{Verdict: func(relay.Event) error {
					tries.Add(1)
					return c.verdict
				}})
				w.write("orders", keys(25), 1)
				stop := w.start(w.relay(competing(batch(10), onError(relay.OnErrorContinue), func(d *relay.Database) {
					d.PollInterval, d.WhenFull = time.Second, c.whenFull
				})))
				time.Sleep(100 * time.Millisecond)
				w.put("orders", "", "late")
				time.Sleep(600 * time.Millisecond)
				if n := tries.Load(); n != c.tries {
					t.Errorf("%d tries before the interval has passed, want %d", n, c.tries)
				}
				time.Sleep(400 * time.Millisecond)
				if tries.Load() <= c.tries {
					t.Error("no further try after the interval")
				}
				stop()
			})
		})
	}
}
