package scenariotest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// resolving is a world whose database makes the payloads of the topic "maps". Their
// rows hold "<key> <n>" too, so that the answer can be made of it.
type resolving struct {
	*world
	mu     sync.Mutex
	calls  []int // events of each query
	answer func(ctx context.Context, rows []relay.Row, answer func(storeapi.RowID, []byte) error) error
}

func newResolving(t *testing.T, cfg memory.ServerConfig) *resolving {
	w := &resolving{world: &world{t: t, broker: memory.NewBroker(cfg)}}
	w.use(everyRow)
	w.db = memory.New(memory.Config{Name: "db", Resolve: func(ctx context.Context, query string, rows []relay.Row, answer func(storeapi.RowID, []byte) error) error {
		if query != "SELECT" {
			t.Errorf("query %q", query)
		}
		w.mu.Lock()
		w.calls = append(w.calls, len(rows))
		f := w.answer
		w.mu.Unlock()
		return f(ctx, rows, answer)
	}})
	return w
}

func (w *resolving) use(f func(context.Context, []relay.Row, func(storeapi.RowID, []byte) error) error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.answer = f
}

// everyRow answers for each row, the last first.
func everyRow(_ context.Context, rows []relay.Row, answer func(storeapi.RowID, []byte) error) error {
	for _, r := range slices.Backward(rows) {
		if err := answer(r.ID, append([]byte("resolved "), r.Payload...)); err != nil {
			return err
		}
	}
	return nil
}

// routes sends the topic "maps" with payloads from the database, all else as it is.
func routes(c *relay.Config) {
	c.Routes = []relay.Route{{Topic: "maps", Resolve: "SELECT", MaxAttempts: 1, OnFailure: relay.OnFailureDeadLetter}, {}}
}

// check checks that n events of each key arrived in order, each once, as the
// database made them.
func (w *resolving) check(keys []string, n int) {
	w.t.Helper()
	next := map[string]int{}
	for _, a := range w.broker.Log() {
		if a.Topic != "maps" {
			continue
		}
		if want := fmt.Sprintf("resolved %s %d", a.Key, next[a.Key]); string(a.Payload) != want {
			w.t.Fatalf("accepted %.60q, want %q", a.Payload, want)
		}
		next[a.Key]++
	}
	for _, k := range keys {
		if next[k] != n {
			w.t.Errorf("key %q: %d accepted, want %d", k, next[k], n)
		}
	}
	for _, r := range w.db.Pending() {
		w.t.Errorf("pending: %s after %d attempts", r.Payload, r.Attempts)
	}
	if n := len(w.db.Dead()); n > 0 {
		w.t.Errorf("%d dead letters", n)
	}
	if v := w.broker.Violations(); len(v) > 0 {
		w.t.Errorf("contract broken: %v", v)
	}
}

func TestResolve_TheDatabaseMakesThePayloads(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]func(*relay.Config){
		"lanes": routes,
		"competing, stop": func(c *relay.Config) {
			routes(c)
			competing(onError(relay.OnErrorStop))(c)
		},
		"competing, continue": func(c *relay.Config) {
			routes(c)
			competing(onError(relay.OnErrorContinue))(c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newResolving(t, memory.ServerConfig{PerCall: time.Millisecond})
				w.write("maps", keys(20), 30)
				w.write("plain", keys(1), 5)
				report, err := w.relay(mode).Drain(t.Context())
				if err != nil || report.Delivered != 605 {
					t.Fatalf("drain: %+v, %v", report, err)
				}
				w.check(keys(20), 30)
				if len(w.calls) > 30 {
					t.Errorf("%d queries for 600 events: %v", len(w.calls), w.calls)
				}
			})
		})
	}
}

func TestResolve_NullIsATombstone(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newResolving(t, memory.ServerConfig{})
		w.use(func(_ context.Context, rows []relay.Row, answer func(storeapi.RowID, []byte) error) error {
			return errors.Join(answer(rows[0].ID, nil), answer(rows[1].ID, []byte{}))
		})
		w.write("maps", keys(1), 2)
		// With raw as the format a broker sees the payload as it is.
		if _, err := w.relay(routes, func(c *relay.Config) { c.Routes[0].Format = "raw"; c.Databases[0].Batch = 2 }, competing()).Drain(t.Context()); err != nil {
			t.Fatal(err)
		}
		log := w.broker.Log()
		if len(log) != 2 || log[0].Payload != nil || log[1].Payload == nil || len(log[1].Payload) > 0 {
			t.Errorf("accepted %+v", log)
		}
	})
}

// No row is no success: an event that the query leaves out has failed, and nobody dropped it.
func TestResolve_S117_AnEventThatIsLeftOutHoldsItsKeyOnly(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]func(*relay.Config){"lanes": func(*relay.Config) {}, "competing": competing(onError(relay.OnErrorContinue)), "competing, stop": competing()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newResolving(t, memory.ServerConfig{})
				w.use(func(ctx context.Context, rows []relay.Row, answer func(storeapi.RowID, []byte) error) error {
					return everyRow(ctx, slices.DeleteFunc(rows, func(r relay.Row) bool { return string(r.Payload) == "k001 1" }), answer)
				})
				stop := w.start(w.relay(routes, mode))
				w.write("maps", keys(5), 4)
				time.Sleep(10 * time.Minute)
				for _, a := range w.broker.Log() {
					if a.Key == "k001" && string(a.Payload) != "resolved k001 0" && name == "lanes" {
						t.Errorf("%q passed the event that was left out", a.Payload)
					}
				}
				if n := len(w.broker.Log()); n < 17 {
					t.Errorf("%d events arrived, want those of the other keys", n)
				}
				for _, r := range w.db.Pending() {
					if r.Attempts > 0 {
						t.Errorf("%s: %d attempts counted", r.Payload, r.Attempts)
					}
				}
				if name == "lanes" {
					w.use(everyRow)
					time.Sleep(2 * time.Minute)
					w.check(keys(5), 4)
				}
				stop()
			})
		})
	}
}

// A query that fails, hangs or answers what it was not asked is an unreachable
// destination, and one of its route alone.
func TestResolve_AFailingQueryHoldsItsRouteOnly(t *testing.T) {
	t.Parallel()
	type answers = func(context.Context, []relay.Row, func(storeapi.RowID, []byte) error) error
	for name, bad := range map[string]answers{
		"fails": func(context.Context, []relay.Row, func(storeapi.RowID, []byte) error) error {
			return errors.New("relation \"features\" does not exist")
		},
		"hangs": func(ctx context.Context, _ []relay.Row, _ func(storeapi.RowID, []byte) error) error {
			<-ctx.Done()
			return ctx.Err()
		},
		"answers twice": func(ctx context.Context, rows []relay.Row, answer func(storeapi.RowID, []byte) error) error {
			return everyRow(ctx, append(rows, rows...), answer)
		},
		"answers for others": func(ctx context.Context, rows []relay.Row, answer func(storeapi.RowID, []byte) error) error {
			return answer(storeapi.IntID(1<<40), nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newResolving(t, memory.ServerConfig{Mixes: true})
				w.use(bad)
				n := w.node(nil, routes)
				w.write("maps", keys(5), 4)
				time.Sleep(time.Minute)
				w.put("plain", "k", "plain")
				time.Sleep(2 * time.Second)
				if got := w.accepted(); len(got) != 1 || got[0] != "plain" {
					t.Errorf("accepted %q", got)
				}
				down := n.status().Destinations
				if len(down) != 1 || !strings.Contains(down[0].Cause, `resolve query of route "maps"`) {
					t.Errorf("destinations: %+v", down)
				}
				w.use(everyRow)
				time.Sleep(5 * time.Minute)
				w.check(keys(5), 4)
				n.stop()
			})
		})
	}
}

// After a failover the ids may be other events'.
func TestResolve_AnswersOfAnotherServerAreNotSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newResolving(t, memory.ServerConfig{})
		first := true
		w.use(func(ctx context.Context, rows []relay.Row, answer func(storeapi.RowID, []byte) error) error {
			if first {
				first = false
				for _, r := range rows { // of the server that the next query will not meet
					_ = answer(r.ID, []byte("another event"))
				}
				return nil
			}
			return everyRow(ctx, rows, answer)
		})
		stop := w.start(w.relay(routes, func(c *relay.Config) {
			c.Databases[0].Store = elsewhere{w.db.Connect()}
		}))
		w.write("maps", keys(1), 1)
		time.Sleep(time.Minute)
		w.check(keys(1), 1)
		stop()
	})
}

// A relay that claims makes no fetches, which tell the others of a failover.
func TestResolve_GoesOnAfterAFailover(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]func(*relay.Config){"lanes": func(*relay.Config) {}, "competing": competing()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newResolving(t, memory.ServerConfig{})
				stop := w.start(w.relay(routes, mode))
				time.Sleep(time.Minute)
				w.db.MutateServer("promoted")
				w.write("maps", keys(3), 3)
				time.Sleep(time.Minute)
				w.check(keys(3), 3)
				stop()
			})
		})
	}
}

// elsewhere answers the first query from another server.
type elsewhere struct{ *memory.Store }

func (e elsewhere) Resolve(ctx context.Context, query string, ids []storeapi.RowID, row func(storeapi.RowID, []byte) error) (string, error) {
	other := false
	server, err := e.Store.Resolve(ctx, query, ids, func(id storeapi.RowID, payload []byte) error {
		other = other || string(payload) == "another event"
		return row(id, payload)
	})
	if other {
		server = "another"
	}
	return server, err
}

func TestResolve_PayloadsCountInTheMemory(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]func(*relay.Config){"lanes": func(*relay.Config) {}, "competing": competing()} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				const budget = 1 << 20
				broker := &weighing{}
				w := newResolving(t, memory.ServerConfig{PerCall: time.Millisecond})
				w.use(func(ctx context.Context, rows []relay.Row, answer func(storeapi.RowID, []byte) error) error {
					return everyRow(ctx, rows, func(id storeapi.RowID, payload []byte) error {
						size := []int{5_000, 100, 40_000}[id.Int()%3]
						return answer(id, append(payload, make([]byte, size)...))
					})
				})
				w.write("maps", keys(10), 30)
				n := w.node(nil, routes, mode, func(c *relay.Config) {
					c.Memory = budget
					broker.Broker = w.broker.Connect()
					c.Brokers["default"] = broker
				})
				for len(w.db.Pending()) > 0 {
					if peak := n.status().MemoryBytes; peak > budget {
						t.Errorf("%d bytes in memory", peak)
					}
					time.Sleep(20 * time.Millisecond)
				}
				if largest := broker.largest(); largest > budget/8+40_100 {
					t.Errorf("%d bytes in one call", largest)
				}
				next := map[string]int{}
				for _, a := range w.broker.Log() {
					if want := fmt.Sprintf("resolved %s %d\x00", a.Key, next[a.Key]); !strings.HasPrefix(string(a.Payload), want) {
						t.Fatalf("accepted %.20q, want %q", a.Payload, want)
					}
					next[a.Key]++
				}
				if n.status().Counts.Failed > 0 || len(w.broker.Log()) != 300 {
					t.Errorf("%d accepted, %d failed", len(w.broker.Log()), n.status().Counts.Failed)
				}
				n.stop()
			})
		})
	}
}

// weighing notes the bytes of payload in the largest call. Several calls may run at once.
type weighing struct {
	*memory.Broker
	mu   sync.Mutex
	most int64
}

func (b *weighing) largest() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.most
}

func (b *weighing) Publish(ctx context.Context, events []relay.Event) []error {
	sum := int64(0)
	for _, e := range events {
		sum += int64(len(e.Payload))
	}
	b.mu.Lock()
	b.most = max(b.most, sum)
	b.mu.Unlock()
	return b.Broker.Publish(ctx, events)
}

func TestResolve_NeedsAStoreThatCan(t *testing.T) {
	t.Parallel()
	_, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "db", Store: struct{ relay.Store }{memory.New(memory.Config{})}}},
		Brokers:   map[string]relay.Broker{"default": memory.NewBroker(memory.ServerConfig{})},
		Routes:    []relay.Route{{Resolve: "SELECT"}},
	})
	if err == nil || !strings.Contains(err.Error(), "routes[0].resolve") {
		t.Errorf("error %v", err)
	}
}
