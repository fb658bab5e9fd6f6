package scenariotest

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func TestLinger_BoundsTheWaitAndSavesRoundTrips(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct {
		linger, wait time.Duration
		rate, trips  int // a second
	}{
		{linger: 0, rate: 500, wait: 7 * ms, trips: 180},
		{linger: 0, rate: 4000, wait: 25 * ms, trips: 65},
		{linger: 200 * ms, rate: 4000, wait: 200 * ms, trips: 25},
		{linger: relay.NoLinger, rate: 500, wait: 4 * ms, trips: 1800},
	} {
		for _, read := range []string{relay.ReadPoll, relay.ReadTail} {
			t.Run(fmt.Sprintf("%v at %d a second, %s", c.linger, c.rate, read), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t, memory.ServerConfig{})
					n := w.node(nil, func(cfg *relay.Config) { cfg.Databases[0].Linger, cfg.Databases[0].Read = c.linger, read })
					time.Sleep(10 * time.Second)
					var before int
					for i := range 2 * c.rate {
						if i == c.rate {
							before = n.trips()
						}
						w.put("orders", fmt.Sprint(i), fmt.Sprint(i))
						time.Sleep(time.Second / time.Duration(c.rate))
					}
					if trips := n.trips() - before; trips > c.trips {
						t.Errorf("%d round trips a second, want at most %d", trips, c.trips)
					}
					w.drained(2 * time.Second)
					for _, a := range w.broker.Log() {
						if waited := a.At.Sub(a.Created); waited > c.wait {
							t.Fatalf("event %s waited for %v, want at most %v", a.Payload, waited, c.wait)
						}
					}
					n.stop()
				})
			})
		}
	}
}

func TestLinger_UnsettledRowsDoNotHoldUpAStream(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.node(nil, func(cfg *relay.Config) { cfg.Memory, cfg.Databases[0].Read = 1<<20, relay.ReadTail })
		time.Sleep(10 * time.Second)
		payload := strings.Repeat("x", 30_000) // half a second of these is more than the memory
		for i := range 300 {
			w.put("orders", fmt.Sprint(i), payload)
			time.Sleep(10 * time.Millisecond)
		}
		w.drained(2 * time.Second)
		for _, a := range w.broker.Log() {
			if waited := a.At.Sub(a.Created); waited > 100*time.Millisecond {
				t.Fatalf("event %s waited for %v", a.Key, waited)
			}
		}
		n.stop()
	})
}

func TestLinger_AnIdleRelaySendsAtOnce(t *testing.T) {
	t.Parallel()
	for _, read := range []string{relay.ReadPoll, relay.ReadTail} {
		t.Run(read, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				n := w.node(nil, func(cfg *relay.Config) { cfg.Databases[0].Linger, cfg.Databases[0].Read = 200*time.Millisecond, read })
				time.Sleep(10 * time.Second)
				w.write("orders", keys(3000), 1)
				for _, payload := range []string{"after a burst", "later", "and later"} {
					time.Sleep(450 * time.Millisecond)
					w.put("orders", "k", payload)
					if synctest.Wait(); !w.has(payload) {
						t.Errorf("%q waits", payload)
					}
				}
				n.stop()
			})
		})
	}
}

func TestLinger_ASlowBacklogIsRecordedInBatches(t *testing.T) {
	t.Parallel()
	// The first event of one key fails this often. After that, its backlog is read as held rows.
	for name, failures := range map[string]int64{"alone": 0, "beside a key that waits": 1000, "beside a key that catches up": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var calls atomic.Int64
				w := newWorld(t, memory.ServerConfig{PerEvent: 5 * time.Millisecond, Verdict: func(e relay.Event) error {
					if e.Key == "failing" && calls.Add(1) <= failures {
						return relay.Rejected(errors.New("not now"))
					}
					return nil
				}})
				w.write("orders", []string{"failing"}, 200)
				w.write("orders", keys(100), 100)
				n := w.node(nil, func(cfg *relay.Config) { cfg.Brokers["default"] = singleCalls{w.broker.Connect()} })
				time.Sleep(2 * time.Second)
				commits, sent := n.in.Calls("Settle"), len(w.broker.Log())
				time.Sleep(3 * time.Second)
				commits, sent = n.in.Calls("Settle")-commits, len(w.broker.Log())-sent
				if commits < 15 || commits > 40 || sent < 2000 {
					t.Errorf("%d commits for %d events in 3 s, want about 30 for 2400", commits, sent)
				}
				n.stop()
			})
		})
	}
}

// singleCalls is a broker that handles four events at once, each in a call of its own.
type singleCalls struct{ relay.Broker }

func (singleCalls) Concurrency() int { return 4 }
