package scenariotest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// Lanes take no row locks, so beside competing claims each event would go out twice.
func TestCompeting_TheSecondClaimModeStandsBy(t *testing.T) {
	t.Parallel()
	lanes := func(*relay.Config) {}
	for name, modes := range map[string][2]func(*relay.Config){"lanes first": {lanes, competing()}, "competing first": {competing(), lanes}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{PerCall: time.Second})
				first := w.node(nil, modes[0])
				time.Sleep(time.Second)
				second := w.node(nil, modes[1])
				for i := range 20 {
					w.put("orders", "k", fmt.Sprint("k ", i))
					time.Sleep(5 * time.Second)
				}
				if n := second.in.Calls("Publish"); n > 0 {
					t.Errorf("the second relay published %d times", n)
				}
				first.stop()
				w.put("orders", "k", "k 20")
				w.drained(10 * time.Second)
				second.stop()
				if n := w.firsts([]string{"k"}, 21); n > 0 || len(w.db.Members()) > 0 {
					t.Errorf("%d duplicates, leases left: %v", n, w.db.Members())
				}
			})
		})
	}
}

func TestCompeting_ADrainSaysThatItStandsBy(t *testing.T) {
	t.Parallel()
	lanes := func(*relay.Config) {}
	for _, modes := range [][2]func(*relay.Config){{lanes, competing()}, {competing(), lanes}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			n := w.node(nil, modes[0])
			time.Sleep(time.Second)
			report, err := w.relay(modes[1]).Drain(t.Context())
			if err != nil || len(report.Left) != 1 || !strings.Contains(report.Left[0].Why, "another claim mode") {
				t.Errorf("%+v, %v", report, err)
			}
			n.stop()
		})
	}
}

func TestCompeting_S30_S31_OneRelayKeepsHouseBesideItsClaims(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		first := w.node(fault.Script{{Method: "Keep", Fault: fault.Fault{Before: 25 * time.Second}}}.Plan(), competing())
		for i := range 30 {
			w.put("orders", "k", fmt.Sprint(i))
			w.drained(time.Second)
			time.Sleep(time.Second)
		}
		second := w.node(nil, competing())
		time.Sleep(time.Minute)
		if a, b := first.in.Calls("Keep"), second.in.Calls("Keep"); a == 0 || b > 0 {
			t.Errorf("they kept house %d and %d times", a, b)
		}
		first.kill()
		w.until(time.Minute, "the other keeps house", func() bool { return second.in.Calls("Keep") > 0 })
		second.stop()
	})
}

func TestCompeting_S101_AnEventThatAlwaysTimesOutHoldsNoOtherKey(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{relay.OnErrorStop, relay.OnErrorContinue} {
		for _, c := range []struct{ batch, followers int }{{100, 0}, {1, 0}, {5, 10}} {
			t.Run(fmt.Sprintf("%s %+v", mode, c), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t, memory.ServerConfig{})
					w.put("orders", "k", "!")
					for range c.followers {
						w.put("orders", "k", "behind")
					}
					for i := range 20 {
						w.put("orders", fmt.Sprint(i), fmt.Sprint(i))
					}
					n := w.node(nil, competing(batch(c.batch), onError(mode)), func(c *relay.Config) {
						c.Brokers["default"] = hanging{w.broker.Connect(), isPoison}
						c.Routes[0].MaxAttempts, c.Routes[0].OnFailure = 1, relay.OnFailureDeadLetter
					})
					w.until(time.Minute, "the other events", func() bool { return len(w.db.Pending()) == 1 })
					time.Sleep(5 * time.Minute)
					w.put("orders", "late", "late")
					w.until(30*time.Second, "a later event", func() bool { return w.has("late") })
					n.stop()
					if left := w.db.Pending(); len(left) != 1 || left[0].Attempts != 0 {
						t.Errorf("a time-out was counted: %+v", left)
					}
				})
			})
		}
	}
}

// Also where passing over them takes longer than the first of them are held.
func TestCompeting_S24_ManyPausedEventsArePassedOver(t *testing.T) {
	t.Parallel()
	for claim, within := range map[time.Duration]time.Duration{time.Millisecond: time.Second, time.Second: 3 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{Destination: func(e relay.Event) string { return e.Destination }})
			w.db.Pause(storeapi.Control{Kind: "destination", Name: "paused"})
			for range 60 {
				w.put("orders", "paused", "waits")
			}
			w.put("orders", "open", "good")
			slow := fault.Script{{Method: "Compete", Fault: fault.Fault{Before: claim}}}
			n := w.node(slow.Plan(), competing(batch(1)), func(c *relay.Config) { c.Routes[0].Destination = "{key}" })
			w.until(within, "the event of the other destination", func() bool { return w.has("good") })
			w.db.Resume("destination", "paused")
			w.drained(time.Minute + 4*within)
			n.stop()
		})
	}
}

func TestDrain_EndsAlthoughHousekeepingIsSlow(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]func(*relay.Config){"lanes": func(*relay.Config) {}, "competing": competing()} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{PerCall: time.Second})
			w.put("orders", "k", "k 0")
			slow := fault.New(fault.Script{{Method: "Keep", Fault: fault.Fault{Before: 25 * time.Second}}}.Plan())
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			report, err := w.relay(mode, func(c *relay.Config) { c.Databases[0].Store = fault.NewStore(w.db.Connect(), slow) }).Drain(ctx)
			if err != nil || ctx.Err() != nil || report.Delivered != 1 {
				t.Errorf("%s: kept house %d times: %+v, %v, %v", name, slow.Calls("Keep"), report, err, ctx.Err())
			}
		})
	}
}

// Who cannot renew is taken for dead, and relays with lanes may be let in.
func TestCompeting_NothingIsClaimedOnALeaseThatRanOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		mended := time.Now().Add(time.Minute)
		n := w.node(func(c fault.Call) fault.Fault {
			return fault.Fault{Hang: c.Method == "Renew" && c.Number > 2 && time.Now().Before(mended)}
		}, competing())
		time.Sleep(20 * time.Second)
		w.put("orders", "k", "k 0")
		time.Sleep(20 * time.Second)
		if w.has("k 0") {
			t.Error("sent without a lease")
		}
		w.drained(time.Minute)
		n.stop()
	})
}

func TestStatus_SaysWhyARelayIsKeptOut(t *testing.T) {
	t.Parallel()
	lanes := func(*relay.Config) {}
	for _, modes := range [][2]func(*relay.Config){{lanes, competing()}, {competing(), lanes}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			first := w.node(nil, modes[0])
			time.Sleep(time.Second)
			second := w.node(nil, modes[1])
			w.until(time.Minute, "the reason", func() bool { return strings.Contains(second.status().Error, "another claim mode") })
			first.stop()
			w.until(time.Minute, "no error", func() bool { return second.status().Error == "" })
			second.stop()
		})
	}
}

func TestCompeting_StatusNamesADestinationThatIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.node(func(c fault.Call) fault.Fault { return fault.Fault{Hang: c.Method == "Publish"} }, competing())
		w.put("orders", "k", "k 0")
		w.until(time.Minute, "the destination", func() bool { return len(n.status().Destinations) == 1 })
		n.stop()
	})
}

func TestCompeting_NothingIsClaimedBehindALookThatOutlastedTheLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.put("orders", "k", "k 0")
		lapses := time.Now().Add(10 * time.Second)
		n := w.node(func(c fault.Call) fault.Fault {
			if c.Method == "Fetch" && c.Number == 1 {
				return fault.Fault{After: 20 * time.Second}
			}
			return fault.Fault{Hang: c.Method == "Renew" && time.Now().After(lapses)}
		}, competing())
		time.Sleep(time.Minute)
		w.expect()
		n.stop()
	})
}
