package scenariotest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
)

// drain checks that a Drain ends in time, and that it complains exactly if events are left. It
// returns the complaint.
func (w *world) drain(within time.Duration, change ...func(*relay.Config)) string {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), within)
	defer cancel()
	report, err := w.relay(change...).Drain(ctx)
	if left := len(w.db.Pending()); ctx.Err() != nil || (err == nil && len(report.Left) == 0) != (left == 0) {
		w.t.Errorf("%d events are left after the report %+v, %v", left, report, err)
	}
	return fmt.Sprint(report.Left, err)
}

func (w *world) says(text, want string) {
	w.t.Helper()
	if !strings.Contains(text, want) {
		w.t.Errorf("%q does not say %q", text, want)
	}
}

func TestDrain_BesideAnotherRelay(t *testing.T) {
	t.Parallel()
	for _, other := range []string{"slow", "healthy", "dead"} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			n := w.node(nil, func(c *relay.Config) { c.MaxRate = map[string]int{"slow": 1, "healthy": 30}[other] })
			if other == "dead" { // it dies with half of the lanes
				second := w.node(nil)
				time.Sleep(10 * time.Second)
				n.kill()
				second.stop()
			}
			time.Sleep(time.Second)
			w.write("orders", keys(100), 4)
			if said := w.drain(time.Minute); other == "slow" {
				w.says(said, "1 other relay")
			} else {
				w.empty()
			}
		})
	}
}

func TestDrain_NoticesRowsThatAnotherClaimHolds(t *testing.T) {
	t.Parallel()
	for held, left := range map[time.Duration]int{5 * time.Second: 0, time.Hour: 1} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			w.write("orders", keys(3), 1)
			go func() {
				_, _ = w.db.Connect().Compete(t.Context(), storeapi.ClaimQuery{Rows: 1}, func(context.Context, []relay.Row) storeapi.Settlement {
					time.Sleep(held)
					return storeapi.Settlement{}
				})
			}()
			time.Sleep(time.Second)
			if w.drain(time.Minute, competing()); len(w.db.Pending()) != left {
				t.Errorf("locked for %v: %d events are left", held, len(w.db.Pending()))
			}
			time.Sleep(held)
		})
	}
}

func TestDrain_EndsWhenAStatementKeepsFailing(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for _, method := range []string{"Join", "Renew", "Claim", "Settle", "ReadKeys", "Promote"} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{PerCall: 10 * time.Millisecond})
				w.write("orders", keys(1), 50)
				w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders"}, Available: time.Now().Add(time.Second)})
				time.Sleep(2 * time.Second)
				in := fault.New(fault.Script{{Method: method, Fault: fault.Fault{Err: errors.New("permission denied")}}}.Plan())
				w.says(w.drain(time.Minute, func(c *relay.Config) {
					c.Databases[0].Store, c.Databases[0].Batch = fault.NewStore(w.db.Connect(), in), 10
				}), "permission denied")
			})
		})
	}
}

func TestDrain_EndsAlthoughWorkKeepsComing(t *testing.T) {
	t.Parallel()
	slowly := func(w *world) func(*relay.Config) {
		w.broker.Configure(func(c *memory.ServerConfig) { c.PerEvent = time.Second })
		return func(c *relay.Config) { c.Databases[0].Batch, c.Routes[0].Retry.Longest = 4, time.Second }
	}
	inEachClaimMode(t, "writers", 0, func(t *testing.T, w *world, mode func(*relay.Config)) {
		w.write("orders", keys(100), 1)
		go func() {
			for {
				select {
				case <-t.Context().Done():
					return
				case <-time.After(time.Second / 3):
					w.put("orders", "", "new")
				}
			}
		}()
		w.drain(3*time.Minute, mode, slowly(w))
		w.firsts(keys(100), 1)
	})
	inEachClaimMode(t, "retries", 0, func(_ *testing.T, w *world, mode func(*relay.Config)) {
		w.failWith(relay.Rejected(errRefused), func(relay.Event) bool { return true })
		w.write("orders", keys(10), 1)
		w.says(w.drain(time.Minute, mode, slowly(w)), "held event")
	})
}

func TestDrain_NamesTheFailureOfAnEventThatIsStillHeld(t *testing.T) {
	t.Parallel()
	for _, last := range []error{nil, errclass.Declined(errors.New("GoneError"))} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			w.write("orders", []string{"blocked", "recovers"}, 1)
			w.write("orders", []string{"long"}, 30)
			var tries atomic.Int32
			answer := func(key string) error {
				if key == "blocked" {
					return relay.Permanent(errors.New("OrderError"))
				}
				time.Sleep(time.Second)
				switch {
				case key == "long":
					return nil
				case tries.Add(1) == 1:
					return relay.Rejected(errors.New("PassingError"))
				}
				return last
			}
			said := w.drain(time.Minute, func(c *relay.Config) { c.Brokers["default"] = singleCalls{answersByKey(answer)} })
			w.says(said, "1 held event")
			w.says(said, "OrderError")
		})
	}
}

// answersByKey is a broker for one event at a time.
type answersByKey func(key string) error

func (f answersByKey) Publish(_ context.Context, events []relay.Event) []error {
	return []error{f(events[0].Key)}
}

func (answersByKey) Close(context.Context) error { return nil }

// undated is a store whose times are wrong, as in another time zone.
type undated struct{ *memory.Store }

func (s undated) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	f, err := s.Store.Fetch(ctx, q)
	for i := range f.Rows {
		f.Rows[i].Queued = f.Rows[i].Queued.Add(time.Hour)
	}
	return f, err
}

func TestDrain_CompletesALongBacklogWithoutTimes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{PerEvent: time.Second})
		w.write("orders", keys(200), 1)
		w.drain(10*time.Minute, func(c *relay.Config) { c.Databases[0].Store = undated{w.db.Connect()} })
		w.empty()
	})
}

// missingLanes is a store that lacks the rows of some lanes until they are restored.
type missingLanes struct {
	*memory.Store
	missing           driver.Lanes
	allowed, restored atomic.Bool
}

func (s *missingLanes) Claim(ctx context.Context, f driver.Fence, lanes driver.Lanes) (driver.Lanes, error) {
	if !s.restored.Load() {
		lanes = lanes.Minus(s.missing)
	}
	return s.Store.Claim(ctx, f, lanes)
}

func (s *missingLanes) RestoreLanes(context.Context) error {
	if s.restored.Store(s.allowed.Load()); !s.restored.Load() {
		return errors.New("permission denied")
	}
	return nil
}

func TestMissingLanes_AreRestoredOrReported(t *testing.T) {
	t.Parallel()
	var one driver.Lanes
	one.Add(storeapi.LaneOf(keys(1)[0], [16]byte{}))
	for _, missing := range []driver.Lanes{one, storeapi.AllLanes} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			store := &missingLanes{Store: w.db.Connect(), missing: missing}
			use := func(c *relay.Config) { c.Databases[0].Store = store }
			w.write("orders", keys(10), 1)
			w.says(w.drain(10*time.Second, use), "migrate up")

			n := w.node(nil, use)
			time.Sleep(10 * time.Second)
			w.says(fmt.Sprint(n.relay.Ready()), "cannot be claimed")
			w.says(n.status().Error, "permission denied")
			store.allowed.Store(true)
			time.Sleep(5 * time.Second)
			if w.empty(); n.relay.Ready() != nil || n.status().Error != "" {
				t.Errorf("after the restore: %v, %q", n.relay.Ready(), n.status().Error)
			}
			n.stop()

			store.restored.Store(false)
			w.write("orders", keys(10), 1)
			w.drain(10*time.Second, use)
			w.empty()
		})
	}
}

// leavingOut is a store that reports rows which it leaves out.
type leavingOut struct{ *memory.Store }

func (leavingOut) Report(context.Context) (relay.Report, error) {
	return relay.Report{LeftOutEvents: 3, LeftOut: []driver.LeftOut{{Events: 3, Reason: "they have no topic", Hint: "correct them"}}}, nil
}

func TestDrain_ReportsTheRowsThatAreLeftOut(t *testing.T) {
	t.Parallel()
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		w := newWorld(t, memory.ServerConfig{})
		report, err := w.relay(func(c *relay.Config) {
			c.Databases[0].Store, c.Databases[0].Claim = leavingOut{w.db.Connect()}, claim
		}).Drain(t.Context())
		want := []relay.Leftover{{Database: "db", What: "3 rows are left out", Why: "they have no topic (hint: correct them)"}}
		if err != nil || !slices.Equal(report.Left, want) {
			t.Errorf("%s: left %+v, %v", claim, report.Left, err)
		}
	}
}

// Only the last count shows a key that an earlier run has blocked.
func TestDrain_FailsIfItCannotCountWhatIsLeft(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{Verdict: func(relay.Event) error { return relay.Permanent(errors.New("too large")) }})
		w.write("orders", keys(1), 1)
		w.says(w.drain(time.Minute), "1 held event")
		in := fault.New(fault.Script{{Method: "Report", Fault: fault.Fault{Err: errors.New("statement timeout")}}}.Plan())
		w.says(w.drain(time.Minute, func(c *relay.Config) { c.Databases[0].Store = fault.NewStore(w.db.Connect(), in) }), "statement timeout")
	})
}
