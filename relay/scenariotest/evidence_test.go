package scenariotest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

var errInternal = relay.Ambiguous(relay.Unavailable(errors.New("answered 500")))

// inEachClaimMode runs a test in simulated time, with a route that dead-letters after maxAttempts.
func inEachClaimMode(t *testing.T, name string, maxAttempts int, test func(*testing.T, *world, func(*relay.Config))) {
	for _, onError := range []string{"", relay.OnErrorStop, relay.OnErrorContinue} {
		t.Run(name+"/on_error="+onError, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				test(t, newWorld(t, memory.ServerConfig{}), func(c *relay.Config) {
					c.Routes[0] = relay.Route{MaxAttempts: maxAttempts, OnFailure: relay.OnFailureDeadLetter}
					if onError != "" {
						c.Databases[0].Claim, c.Databases[0].OnError = relay.ClaimCompeting, onError
					}
				})
			})
		})
	}
}

func (w *world) failWith(err error, fails func(relay.Event) bool) {
	w.broker.Configure(func(c *memory.ServerConfig) {
		c.Verdict = func(e relay.Event) error {
			if fails(e) {
				return err
			}
			return nil
		}
	})
}

// healthyTraffic writes two events a second.
func (w *world) healthyTraffic(d time.Duration) {
	for i := range int(2 * d.Seconds()) {
		w.put("orders", fmt.Sprint("healthy", i%25), "healthy")
		time.Sleep(time.Second / 2)
	}
}

func (w *world) noAttempts() {
	w.t.Helper()
	if dead := w.db.Dead(); len(dead) > 0 {
		w.t.Errorf("%d dead letters, the first: %s", len(dead), dead[0].Cause)
	}
	for _, r := range w.db.Pending() {
		if r.Attempts > 0 {
			w.t.Fatalf("%d attempts: %s", r.Attempts, r.LastError)
		}
	}
}

func TestAmbiguous_PoisonEventsUseUpTheirAttempts(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for name, bad := range map[string][]string{"one": {"bad"}, "keyless": {"", "", ""}, "several": keys(12), "many": keys(40)} {
		inEachClaimMode(t, name, 3, func(t *testing.T, w *world, mode func(*relay.Config)) {
			w.failWith(errInternal, isPoison)
			for _, key := range bad {
				w.put("orders", key, "!poison")
				w.put("orders", key, "later")
			}
			defer w.start(w.relay(mode))()
			w.healthyTraffic(90 * time.Second)
			w.drained(5 * time.Second)
			for _, d := range w.db.Dead() {
				if string(d.Payload) != "!poison" || d.Attempts != 3 || d.Class != "rejected" || !strings.Contains(d.Cause, "answered 500") {
					t.Errorf("dead letter %+v", d)
				}
			}
			if n := len(w.db.Dead()); n != len(bad) {
				t.Errorf("%d dead letters, want %d", n, len(bad))
			}
		})
	}
}

func TestAmbiguous_APoisonEventIsFoundDespiteNoiseAndItsBacklog(t *testing.T) {
	t.Parallel()
	inEachClaimMode(t, "2%", 1, func(t *testing.T, w *world, mode func(*relay.Config)) {
		var requests atomic.Int64
		w.failWith(errInternal, func(e relay.Event) bool { return isPoison(e) || requests.Add(1)%50 == 0 })
		w.put("orders", "bad", "!poison")
		w.write("orders", []string{"bad"}, 30)
		defer w.start(w.relay(mode, func(c *relay.Config) { c.Databases[0].Batch = 20 }))()
		w.healthyTraffic(3 * time.Minute)
		if dead := w.db.Dead(); len(dead) != 1 || string(dead[0].Payload) != "!poison" {
			t.Errorf("dead letters %+v, want the poison event", dead)
		}
	})
}

func TestAmbiguous_AFailingReceiverUsesNoAttempt(t *testing.T) {
	tier.CI(t)
	tier.CI(t)
	t.Parallel()
	receivers := map[string]func(request int64) bool{}
	for _, percent := range []int{1, 20, 50, 80, 99, 100} {
		receivers[fmt.Sprint(percent, "%")] = func(int64) bool { return rand.N(100) < percent }
	}
	for _, n := range []int64{2, 3} {
		receivers[fmt.Sprint("one in ", n)] = func(request int64) bool { return request%n == 0 }
	}
	for _, period := range []int64{330, 1000, 7000} {
		receivers[fmt.Sprint("flaps every ", period, " ms")] = func(int64) bool { return time.Now().UnixMilli()%period > period/3 }
	}
	for name, fails := range receivers {
		inEachClaimMode(t, name, 1, func(_ *testing.T, w *world, mode func(*relay.Config)) {
			var requests atomic.Int64
			w.failWith(errInternal, func(relay.Event) bool { return fails(requests.Add(1)) })
			defer w.start(w.relay(mode))()
			w.healthyTraffic(2 * time.Minute)
			w.failWith(nil, isPoison)
			w.drained(3 * time.Minute)
			w.noAttempts()
		})
	}
}

func TestAmbiguous_APartialOutageUsesNoAttempt(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for name, c := range map[string]struct {
		err  error
		keys int
	}{
		"partition down": {relay.Unavailable(errDown), 2},
		"unknown cause":  {errDown, 2},
		"throttled":      {relay.RetryAfter(errInternal, time.Second), 1},
		"many keys":      {relay.Unavailable(errDown), 40},
	} {
		inEachClaimMode(t, name, 1, func(_ *testing.T, w *world, mode func(*relay.Config)) {
			w.failWith(c.err, isPoison)
			for _, key := range keys(c.keys) {
				w.put("orders", key, "!unlucky")
			}
			defer w.start(w.relay(mode))()
			w.healthyTraffic(4 * time.Minute)
			w.noAttempts()
		})
	}
}

func TestAmbiguous_AnOutageStopsTheCount(t *testing.T) {
	t.Parallel()
	inEachClaimMode(t, "proven", 100, func(t *testing.T, w *world, mode func(*relay.Config)) {
		w.failWith(errInternal, isPoison)
		w.put("orders", "bad", "!poison")
		defer w.start(w.relay(mode))()
		w.healthyTraffic(time.Minute)
		w.failWith(errInternal, func(relay.Event) bool { return true })
		w.healthyTraffic(3 * time.Second)
		before := w.db.Pending()[0].Attempts
		w.healthyTraffic(3 * time.Minute)
		if after := w.db.Pending()[0].Attempts; before == 0 || after != before {
			t.Errorf("%d attempts before the outage, %d after it", before, after)
		}
	})
}

func TestAmbiguous_TheRowShowsUncountedFailures(t *testing.T) {
	t.Parallel()
	for name, traffic := range map[string]time.Duration{"quiet": 0, "busy": 5 * time.Second} {
		inEachClaimMode(t, name, 1, func(t *testing.T, w *world, mode func(*relay.Config)) {
			var failures atomic.Int64
			w.failWith(errInternal, func(e relay.Event) bool { return isPoison(e) && failures.Add(1) > 0 })
			w.put("orders", "bad", "!poison")
			stop := w.start(w.relay(mode))
			w.healthyTraffic(traffic)
			time.Sleep(2 * time.Minute)
			stop()
			w.noAttempts()
			if got, want := w.db.Pending()[0].LastError, fmt.Sprintf("failed %d times without using an attempt: answered 500", failures.Load()); got != want {
				t.Errorf("last error %q, want %q", got, want)
			}
		})
	}
}

func isPoison(e relay.Event) bool { return len(e.Payload) > 0 && e.Payload[0] == '!' }

func (w *world) hanging(poison func(relay.Event) bool) func(*relay.Config) {
	return func(c *relay.Config) { c.Brokers["default"] = hanging{w.broker.Connect(), poison} }
}

func TestS80_S90_APoisonThatTimesOutHoldsItsKeyOnly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		stop := w.start(w.relay(w.hanging(isPoison)))
		w.put("orders", "bad", "!poison")
		w.write("orders", keys(20), 5)
		w.until(20*time.Second, "the healthy keys", func() bool { return len(w.broker.Log()) == 100 })
		// From now on the poison costs nobody anything.
		for i := range 50 {
			payload := fmt.Sprintf("late %d", i)
			w.put("orders", "late", payload)
			w.until(time.Second, payload, func() bool { return w.has(payload) })
			time.Sleep(time.Second)
		}
		if held := w.db.Held(); len(held) != 1 || held[0].Attempts != 0 {
			t.Errorf("held %+v, want the poison, uncounted", held)
		}
		stop()
	})
}

func TestS80_AKeylessPoisonHoldsOnlyItself(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		stop := w.start(w.relay(w.hanging(isPoison)))
		w.put("orders", "", "!poison")
		for i := range 100 {
			w.put("orders", "", fmt.Sprintf("good %d", i))
		}
		w.until(20*time.Second, "the healthy events", func() bool { return len(w.broker.Log()) == 100 })
		for i := range 30 {
			payload := fmt.Sprintf("late %d", i)
			w.put("orders", "", payload)
			w.until(time.Second, payload, func() bool { return w.has(payload) })
			time.Sleep(time.Second)
		}
		stop()
	})
}

func TestS80_ManyPoisonsLeaveRoomForTheHealthy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		stop := w.start(w.relay(w.hanging(isPoison)))
		for i := range 30 {
			w.put("orders", fmt.Sprintf("bad%d", i), "!poison")
		}
		w.write("orders", keys(20), 5)
		w.until(3*time.Minute, "the healthy keys", func() bool { return len(w.broker.Log()) == 100 })
		for i := range 30 {
			payload := fmt.Sprintf("late %d", i)
			w.put("orders", "late", payload)
			w.until(2*time.Second, payload, func() bool { return w.has(payload) })
			time.Sleep(time.Second)
		}
		stop()
	})
}

func TestS90_APoisonInAQuietDestination(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		stop := w.start(w.relay(w.hanging(isPoison)))
		w.put("orders", "bad", "!poison")
		time.Sleep(5 * time.Minute) // nobody else: it cannot be told whose fault it is
		w.put("orders", "good", "good 0")
		w.until(25*time.Second, "the first healthy event", func() bool { return w.has("good 0") })
		for i := range 20 {
			time.Sleep(7 * time.Second)
			payload := fmt.Sprintf("late %d", i)
			w.put("orders", "late", payload)
			w.until(time.Second, payload, func() bool { return w.has(payload) })
		}
		for _, r := range w.db.Pending() {
			if r.Attempts != 0 {
				t.Errorf("%d attempts counted for what nobody answered", r.Attempts)
			}
		}
		stop()
	})
}
