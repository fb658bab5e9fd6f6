package scenariotest

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// reloading is a running relay with its current configuration.
type reloading struct {
	*node
	cfg relay.Config
}

func (w *world) reloading(plan fault.Plan, change ...func(*relay.Config)) *reloading {
	r := &reloading{}
	r.node = w.node(plan, append(change, func(c *relay.Config) { r.cfg = *c })...)
	return r
}

// begin starts a reload. finish waits for it, and closes what it has released.
func (r *reloading) begin(change func(*relay.Config)) (finish func()) {
	r.t.Helper()
	old, next := r.cfg, r.cfg
	next.Databases, next.Brokers, next.Routes = slices.Clone(old.Databases), maps.Clone(old.Brokers), slices.Clone(old.Routes)
	change(&next)
	released, err := r.relay.Reload(func() (relay.Config, error) { return next, nil })
	testutil.Must(r.t, err)
	r.cfg = next
	return func() {
		<-released
		for name, b := range old.Brokers {
			if next.Brokers[name] != b {
				_ = b.Close(r.t.Context())
			}
		}
		for _, d := range old.Databases {
			if !slices.ContainsFunc(next.Databases, func(n relay.Database) bool { return n.Store == d.Store }) {
				_ = d.Store.Close()
			}
		}
	}
}

func (r *reloading) reload(change func(*relay.Config)) { r.begin(change)() }

// inEachMode runs a test with polling, tailing and competing claims.
func inEachMode(t *testing.T, test func(t *testing.T, mode func(*relay.Config))) {
	t.Parallel()
	for name, mode := range map[string]func(*relay.Config){
		"poll":      func(*relay.Config) {},
		"tail":      func(c *relay.Config) { c.Databases[0].Read = relay.ReadTail },
		"competing": competing(onError(relay.OnErrorContinue)),
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, mode) }) })
	}
}

func TestReload_UnderLoadKeepsOrderAndLeaseWithoutDuplicates(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode func(*relay.Config)) {
		for seed := range uint64(4) {
			const rounds = 120
			w, random := newWorld(t, memory.ServerConfig{Mixes: seed%2 == 0, Destination: func(e relay.Event) string { return e.Destination }}), rand.New(rand.NewPCG(seed, 0))
			delays := fault.Random(seed, fault.Rates{Delay: 0.5, MaxDelay: 40 * time.Millisecond})
			r := w.reloading(delays, mode, func(c *relay.Config) { c.Databases[0].Batch = 16 })
			time.Sleep(time.Second)
			before := r.status()
			go func() {
				for i := range rounds {
					for j, k := range keys(6) {
						w.put(fmt.Sprint("t", j%3), k, fmt.Sprint(k, " ", i))
					}
					time.Sleep(30 * time.Millisecond)
				}
			}()
			for began := time.Now(); time.Since(began) < 4*time.Second; time.Sleep(time.Duration(random.IntN(150)) * time.Millisecond) {
				r.reload(func(c *relay.Config) {
					one := relay.Route{Topic: fmt.Sprint("t", random.IntN(3)), Destination: []string{"a", "b", "{key}"}[random.IntN(3)]}
					switch random.IntN(5) {
					case 0:
						c.Brokers["default"] = fault.NewBroker(w.broker.Connect(), r.in)
					case 1:
						c.Routes = []relay.Route{one}
					case 2:
						c.Databases = append(c.Databases[:1], relay.Database{Name: "other", Store: memory.New(memory.Config{})})[:1+random.IntN(2)]
					default:
						c.Routes = []relay.Route{one, {}}
					}
				})
			}
			r.reload(func(c *relay.Config) { c.Routes = []relay.Route{{}} })
			w.drained(time.Minute)
			if d := r.status(); d.Instance != before.Instance || d.Counts.TailStarts != before.Counts.TailStarts || d.Counts.Failed > 0 {
				t.Errorf("seed %d: before %s %+v, after %s %+v", seed, before.Instance, before.Counts, d.Instance, d.Counts)
			}
			r.stop()
			w.check(keys(6), rounds)
			w.empty()
		}
	})
}

func TestReload_OnlyAChangedTopicWaitsForItsBatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, slow := newWorld(t, memory.ServerConfig{}), memory.NewBroker(memory.ServerConfig{PerCall: 4 * time.Second})
		r := w.reloading(nil, func(c *relay.Config) {
			c.Brokers["slow"], c.Routes = slow, []relay.Route{{Topic: "moved", Broker: "slow"}, {}}
		})
		w.write("moved", []string{"a"}, 2)
		time.Sleep(time.Second)
		finish := r.begin(func(c *relay.Config) { delete(c.Brokers, "slow"); c.Routes = c.Routes[1:] })
		w.put("unchanged", "b", "b 0")
		time.Sleep(time.Second)
		if got := w.accepted(); !slices.Equal(got, []string{"b 0"}) {
			t.Errorf("while the batch is in flight: %q", got)
		}
		finish()
		w.drained(time.Second)
		if got := w.accepted(); !slices.Equal(got, []string{"b 0", "a 1"}) || len(slow.Log()) != 1 || len(r.relay.Brokers()) != 1 {
			t.Errorf("new broker %q, old broker %d events, brokers %v", got, len(slow.Log()), r.relay.Brokers())
		}
	})
}

func TestReload_ForgetsOnlyTheOutageOfAnUnusedDestination(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode func(*relay.Config)) {
		for _, suffix := range []string{"", ".{key}"} {
			w := newWorld(t, memory.ServerConfig{
				Destination: func(e relay.Event) string { return e.Destination },
				Verdict: func(e relay.Event) error {
					if strings.HasPrefix(e.Destination, "down") {
						return relay.Unavailable(errDown)
					}
					return nil
				},
			})
			r := w.reloading(nil, mode, func(c *relay.Config) { c.PlainKeys, c.Routes[0].Destination = true, "down.{topic}"+suffix })
			w.put("fixed", "a", "a 0")
			w.put("broken", "b", "b 0")
			time.Sleep(time.Minute)
			r.reload(func(c *relay.Config) { c.Routes = []relay.Route{{Topic: "fixed"}, c.Routes[0]} })
			w.until(2*time.Minute, "the corrected topic", func() bool { return w.has("a 0") })
			if d := r.status().Destinations; len(d) != 1 || !strings.HasPrefix(d[0].Name, "down.broken") || time.Since(d[0].Since) < 50*time.Second {
				t.Errorf("suffix %q: unavailable: %+v", suffix, d)
			}
		}
	})
}

func TestReload_ARemovedOrChangedDatabaseDrainsAndLeaves(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode func(*relay.Config)) {
		w := newWorld(t, memory.ServerConfig{PerCall: time.Second})
		w.write("orders", keys(3), 100)
		r := w.reloading(nil, mode)
		time.Sleep(500 * time.Millisecond)
		r.reload(func(c *relay.Config) { c.Databases[0].Batch = 10 })
		time.Sleep(1500 * time.Millisecond)
		first := r.cfg.Databases[0]
		r.reload(func(c *relay.Config) {
			c.Databases[0] = relay.Database{Name: "other", Store: memory.New(memory.Config{})}
		})
		if sent, left := len(w.accepted()), len(w.db.Pending()); sent == 0 || left == 0 || sent+left != 300 || len(w.db.Members()) > 0 {
			t.Errorf("sent %d, left %d, leases %v", sent, left, w.db.Members())
		}
		first.Store = w.db.Connect()
		r.reload(func(c *relay.Config) { c.Databases[0] = first })
		w.drained(5 * time.Minute)
		r.stop()
		w.check(keys(3), 100)
		if n := r.relay.Delivered(); n != 300 {
			t.Errorf("delivered %d", n)
		}
	})
}

func TestReload_AnAddedDatabaseIsRetriedAndGetsTheLatestRoutes(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode func(*relay.Config)) {
		for _, cause := range []error{errDown, errNoTable} {
			w := newWorld(t, memory.ServerConfig{})
			r := w.reloading(nil, mode)
			synctest.Wait()
			r.reload(func(c *relay.Config) {
				c.Databases[0].Store = failingFor(10*time.Second, "Open", cause, w.db.Connect())
			})
			w.put("orders", "a", "a 0")
			time.Sleep(time.Second)
			r.reload(func(c *relay.Config) { c.Routes[0].Destination = "new" })
			if d := r.status(); d.Error != cause.Error() || time.Since(d.Added) != time.Second {
				t.Errorf("error %q, added %v ago", d.Error, time.Since(d.Added))
			}
			w.drained(time.Minute)
			if r.stop(); len(w.broker.At("new")) != 1 {
				t.Errorf("sent %v", w.broker.Log())
			}
		}
	})
}

func TestReload_DividesTheMemoryAgain(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode func(*relay.Config)) {
		w := newWorld(t, memory.ServerConfig{})
		r := w.reloading(nil, mode, func(c *relay.Config) { c.Memory = 1 << 20 })
		w.put("orders", "a", strings.Repeat("x", 3<<19))
		time.Sleep(time.Second)
		r.reload(func(c *relay.Config) {
			c.Memory, c.Databases = 2<<20, append(c.Databases, relay.Database{Name: "other", Store: memory.New(memory.Config{})})
		})
		if time.Sleep(30 * time.Second); len(w.db.Held()) != 1 {
			t.Errorf("%d events are held", len(w.db.Held()))
		}
		r.reload(func(c *relay.Config) { c.Databases = c.Databases[:1] })
		w.drained(30 * time.Second)
		w.empty()
	})
}

func TestReload_AFailureChangesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		r := w.reloading(nil)
		wrong := r.cfg
		wrong.Routes = []relay.Route{{Broker: "missing"}}
		for want, loadErr := range map[string]error{`no broker is named "missing"`: nil, "unreadable": errors.New("unreadable")} {
			_, err := r.relay.Reload(func() (relay.Config, error) { return wrong, loadErr })
			if err == nil || !strings.Contains(err.Error(), want) || !r.relay.Status(t.Context()).ReloadFailed {
				t.Errorf("error %v, want %q and a failed reload in the status", err, want)
			}
			w.put("orders", "", want)
			w.drained(time.Second)
			if r.reload(func(*relay.Config) {}); r.relay.Status(t.Context()).ReloadFailed {
				t.Error("a successful reload is reported as failed")
			}
		}
	})
}

func TestReload_DuringTheStopAppliesToTheNextRun(t *testing.T) {
	inEachMode(t, func(t *testing.T, mode func(*relay.Config)) {
		w, added := newWorld(t, memory.ServerConfig{PerCall: 2 * time.Second}), newWorld(t, memory.ServerConfig{})
		w.put("orders", "a", "a 0")
		added.put("orders", "b", "b 0")
		r := w.reloading(nil, mode)
		time.Sleep(time.Second)
		r.cancel()
		r.reload(func(c *relay.Config) {
			c.Brokers["default"], c.Databases = w.broker.Connect(), append(c.Databases, relay.Database{Name: "added", Store: added.db.Connect()})
		})
		r.stop()
		w.empty()
		if report, err := r.relay.Drain(t.Context()); err != nil || report.Delivered != 1 {
			t.Errorf("the next run: %+v, %v", report, err)
		}
		w.check([]string{"a", "b"}, 1)
	})
}
