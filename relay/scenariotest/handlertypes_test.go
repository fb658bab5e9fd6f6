package scenariotest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/receive/typetable"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// version is one version of an application with a table of handlers. The world's broker gets the
// events that it has handled.
type version struct {
	*memory.Broker
	table typetable.Table[struct{}]
	// work, if set, is what a handler does first.
	work func(context.Context, relay.Event) error
}

// version takes types and patterns. Those that begin with "-" are ignored.
func (w *world) version(types ...string) *version {
	v := &version{Broker: w.broker.Connect()}
	for _, rule := range types {
		name, ignored := strings.CutPrefix(rule, "-")
		v.table.Add(name, typetable.Entry[struct{}]{Ignored: ignored})
	}
	return v
}

func (w *world) instance(v *version, change ...func(*relay.Config)) *node {
	handler := func(c *relay.Config) { c.Brokers["default"] = v }
	return w.node(nil, append([]func(*relay.Config){handlerRoute(1), handler}, change...)...)
}

func (*version) Concurrency() int                 { return 8 }
func (*version) Destination(e relay.Event) string { return e.Topic }
func (v *version) Types() []selfreport.TypeRule   { return v.table.Rules() }
func (v *version) Handles(eventType string) bool  { return v.table.Handles(eventType) }

func (v *version) Publish(ctx context.Context, events []relay.Event) []error {
	entry, found := v.table.Find(events[0].Type)
	switch {
	case !found:
		return []error{relay.Rejected(errRefused)}
	case entry.Ignored:
		return []error{nil}
	case v.work != nil:
		if err := v.work(ctx, events[0]); err != nil {
			return []error{err}
		}
	}
	return v.Broker.Publish(ctx, events)
}

// writeType commits the event number n of each key, in the topic "orders".
func (w *world) writeType(eventType string, keys []string, n int) {
	for _, key := range keys {
		w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: key}, Type: eventType, Payload: fmt.Appendf(nil, "%s %d", key, n)})
	}
}

func TestHandlerTypes_ANewTypeWaitsForTheVersionThatHandlesIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ old, next []string }{
		"ignored by name":               {[]string{"placed", "-paid"}, []string{"placed", "paid"}},
		"ignored by a pattern":          {[]string{"placed", "-*"}, []string{"-*", "p*"}},
		"unknown":                       {[]string{"placed"}, []string{"placed", "paid"}},
		"a table too large to announce": {[]string{"placed", "-*"}, []string{"placed", "paid", strings.Repeat("x", 240<<10)}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				w.instance(w.version(c.old...))
				time.Sleep(10100 * time.Millisecond)
				w.instance(w.version(c.next...))
				time.Sleep(10 * time.Millisecond) // the old relay has not heard of it yet
				w.writeType("paid", keys(40), 0)
				w.writeType("placed", keys(40), 1)
				time.Sleep(300 * time.Millisecond)
				if held := fmt.Sprint(w.db.Held()); !strings.Contains(held, `the type "paid" has a handler in the instance on`) {
					t.Errorf("the held rows do not tell the cause: %s", held)
				}
				w.drained(5 * time.Second)
				w.check(keys(40), 2)
			})
		})
	}
}

func TestHandlerTypes_ARollingUpdateThatAddsATypeDelaysNoKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, jobs := newWorld(t, memory.ServerConfig{}), longJobs{results: make(chan error)}
		start := func(types ...string) *node {
			v := w.version(types...)
			v.work = jobs.in(w).work
			return w.instance(v, forAnHour)
		}
		old := []*node{start("report", "placed"), start("report", "placed"), start("report", "placed")}
		time.Sleep(10 * time.Second)
		w.writeType("report", []string{"long"}, 0)
		rounds := 0
		traffic := func() {
			for range 6 {
				w.writeType([]string{"paid", "placed"}[rounds%2], keys(20), rounds)
				rounds++
				w.until(5*time.Second, fmt.Sprint("round ", rounds), func() bool { return len(w.db.Pending()) == 1 })
				time.Sleep(3 * time.Second)
			}
		}
		for _, n := range old {
			start("report", "placed", "paid")
			traffic()
			n.cancel()
			traffic()
		}
		close(jobs.results)
		w.drained(5 * time.Second)
		if w.firsts(keys(20), rounds) > 0 || jobs.begun.Load() != 1 {
			t.Errorf("a duplicate, or %d calls of the long job", jobs.begun.Load())
		}
	})
}

func TestHandlerTypes_InstancesThatLackEachOthersTypeLoseNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		web := w.instance(w.version("placed", "-*"))
		w.instance(w.version("paid", "-*"))
		time.Sleep(10 * time.Second)
		for n := range 4 {
			w.writeType([]string{"placed", "paid"}[n%2], keys(20), n)
		}
		time.Sleep(time.Minute)
		before := web.status().Lanes
		for range 20 {
			time.Sleep(time.Second)
			if lanes := web.status().Lanes; lanes != before || lanes == 0 {
				t.Fatalf("the lanes do not rest: %d, and then %d", before, lanes)
			}
		}
		if said := fmt.Sprint(w.report().Remarks); !strings.Contains(said, "instances have different handlers") {
			t.Errorf("status would not name the cause: %s", said)
		}
		w.instance(w.version("placed", "paid"))
		w.drained(5 * time.Second)
		w.check(keys(20), 4)
	})
}

func TestHandlerTypes_EachLaneKeepsAnOwnerIfTheTablesAreTooLargeToAnnounce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, large := newWorld(t, memory.ServerConfig{}), strings.Repeat("x", 25<<10)
		old, next := w.instance(w.version("placed", large)), w.instance(w.version("placed", "paid", large))
		time.Sleep(10 * time.Second)
		w.writeType("paid", keys(20), 0)
		w.drained(5 * time.Second)
		for range 20 {
			time.Sleep(time.Second)
			if a, b := old.status().Lanes, next.status().Lanes; a != 0 || b != storeapi.AllLanes.Len() {
				t.Fatalf("the instances own %d and %d lanes", a, b)
			}
		}
	})
}

func TestHandlerTypes_ACanaryThatFallsBehindIsHelpedAgain(t *testing.T) {
	t.Parallel()
	for _, call := range []time.Duration{time.Second / 2, 4 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			start := func(types ...string) {
				v := w.version(types...)
				v.work = func(context.Context, relay.Event) error { time.Sleep(call); return nil }
				w.instance(v)
			}
			start("placed")
			start("placed")
			start("placed", "paid")
			time.Sleep(10 * time.Second)
			w.writeType("paid", keys(10), 0)
			for n := range int(time.Minute / call) {
				w.writeType("placed", make([]string, 14), n) // each instance has 8 places
				time.Sleep(call)
			}
			if left := len(w.db.Pending()); left > 50 {
				t.Errorf("with calls of %v, %d events wait, although three instances can carry the load", call, left)
			}
		})
	}
}

func TestHandlerTypes_ATypeThatNoInstanceHandlesIsIgnoredSoon(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		handler string
		types   []string
	}{
		"the same table":      {"shop", []string{"placed", "-*"}},
		"a more exact rule":   {"shop", []string{"*", "-viewed"}},
		"another application": {"billing", []string{"*"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				w.instance(w.version("placed", "-*"))
				time.Sleep(time.Second)
				w.instance(w.version(c.types...), func(cfg *relay.Config) { cfg.Targets["default"] = relay.Target{Handler: c.handler} })
				time.Sleep(20 * time.Second)
				w.writeType("viewed", keys(40), -1)
				w.writeType("placed", keys(40), 0)
				w.drained(time.Second)
				w.check(keys(40), 1)
			})
		})
	}
}

func TestHandlerTypes_ATypeOutlivesItsLastInstanceForAWhile(t *testing.T) {
	t.Parallel()
	for _, end := range []func(*node){func(n *node) { n.stop() }, (*node).kill} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			ignoring, handling := []string{"placed", "-paid"}, []string{"placed", "paid"}
			old, canary := w.instance(w.version(ignoring...)), w.instance(w.version(handling...))
			time.Sleep(10 * time.Second)
			end(canary)
			w.writeType("paid", keys(20), 0)
			time.Sleep(time.Minute)
			w.instance(w.version(ignoring...)) // it has never seen the canary
			time.Sleep(10 * time.Second)
			old.stop()
			time.Sleep(3 * time.Minute)
			if said := fmt.Sprint(w.report().Remarks); len(w.db.Pending()) != 20 || !strings.Contains(said, "may be restarting") {
				t.Fatalf("%d of 20 events wait, and the remarks are %s", len(w.db.Pending()), said)
			}
			canary = w.instance(w.version(handling...))
			w.drained(10 * time.Second)
			w.check(keys(20), 1)

			end(canary)
			w.writeType("paid", []string{"late"}, 0)
			w.drained(5*time.Minute + 20*time.Second)
			time.Sleep(5 * time.Second)
			history, said := w.db.Delivered(), fmt.Sprint(w.report().Remarks)
			if note := history[len(history)-1].LastError; note != storeapi.IgnoredNote || !strings.Contains(said, `"paid" is now ignored`) {
				t.Errorf("the history says %q, and the remarks are %s", note, said)
			}
		})
	}
}
