package scenariotest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func capped(rate int, claim string) func(*relay.Config) {
	return func(c *relay.Config) { c.MaxRate, c.Databases[0].Claim = rate, claim }
}

func TestMaxRate_S102_ABacklogLeavesAtTheCeilingInOrder(t *testing.T) {
	t.Parallel()
	keys := []string{"a", "b", "c", "d", "e"}
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		for _, rate := range []int{1, 7, 150} {
			t.Run(fmt.Sprint(claim, rate), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t, memory.ServerConfig{})
					defer w.start(w.relay(capped(rate, claim)))()
					time.Sleep(time.Minute) // which saves nothing up
					w.write("orders", keys, 3*rate)
					burst := rate/5 + 1
					if claim == relay.ClaimCompeting {
						burst += rate
					}
					for second := 1; second <= 16; second++ { // longer than a lease
						time.Sleep(time.Second)
						if n := len(w.broker.Log()); n > second*rate+burst {
							t.Fatalf("%d events after %d s", n, second)
						}
					}
					w.check(keys, 3*rate)
				})
			})
		}
	}
}

func TestMaxRate_DatabasesShareIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, other := newWorld(t, memory.ServerConfig{}), newWorld(t, memory.ServerConfig{})
		w.write("orders", []string{""}, 600)
		other.write("orders", []string{""}, 600)
		stop := w.start(w.relay(capped(100, relay.ClaimLanes), func(c *relay.Config) {
			c.Databases = append(c.Databases, relay.Database{Name: "other", Store: other.db.Connect()})
		}))
		time.Sleep(6 * time.Second)
		stop()
		if a, b := 600-len(w.db.Pending()), 600-len(other.db.Pending()); a+b > 630 || min(a, b) < 270 {
			t.Errorf("%d and %d events in 6 s", a, b)
		}
	})
}

func TestMaxRate_ABacklogHoldsUpNoOtherTopicNoPauseAndNoStop(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"", "hot"} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			w.write("import", []string{key}, 600)
			stop := w.start(w.relay(capped(10, relay.ClaimLanes)))
			time.Sleep(5 * time.Second)
			w.put("orders", "k", "urgent")
			w.until(4*time.Second, "the other topic's event", func() bool { return w.has("urgent") })

			testutil.Must(t, w.db.SetPaused(t.Context(), storeapi.Control{Kind: "topic", Name: "import"}))
			time.Sleep(4 * time.Second)
			before := len(w.broker.Log())
			if time.Sleep(5 * time.Second); len(w.broker.Log()) != before {
				t.Errorf("key %q: a paused topic goes on", key)
			}

			w.write("orders", []string{key}, 100)
			time.Sleep(time.Second)
			began := time.Now()
			if stop(); time.Since(began) > 100*time.Millisecond {
				t.Errorf("key %q: the stop took %v", key, time.Since(began))
			}
		})
	}
}

func TestMaxRate_ADrainWaitsForIt(t *testing.T) {
	t.Parallel()
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		synctest.Test(t, func(t *testing.T) {
			w, began := newWorld(t, memory.ServerConfig{}), time.Now()
			w.write("orders", []string{"a", "b"}, 25)
			report, err := w.relay(capped(10, claim)).Drain(t.Context())
			if took := time.Since(began); err != nil || report.Delivered != 50 || took < 4*time.Second {
				t.Errorf("%s: %+v in %v, %v", claim, report, took, err)
			}
		})
	}
}

func TestMaxRate_ASlowBrokerReachesIt(t *testing.T) {
	t.Parallel()
	for _, call := range []time.Duration{400 * time.Millisecond, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{PerCall: call})
			w.write("orders", []string{""}, 900)
			defer w.start(w.relay(capped(20, relay.ClaimLanes)))()
			time.Sleep(10 * time.Second) // calls begin small
			before := len(w.broker.Log())
			time.Sleep(30 * time.Second)
			if n := len(w.broker.Log()) - before; n < 480 || n > 640 {
				t.Errorf("calls of %v: %d events in 30 s, want about 600", call, n)
			}
		})
	}
}
