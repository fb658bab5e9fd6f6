package scenariotest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/internal/typetable"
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
				old := w.instance(w.version(c.old...))
				time.Sleep(10100 * time.Millisecond)
				w.instance(w.version(c.next...))
				time.Sleep(10 * time.Millisecond) // the old relay has not heard of it yet
				w.writeType("paid", keys(40), 0)
				w.writeType("placed", keys(40), 1)
				time.Sleep(2 * time.Minute)
				if held := fmt.Sprint(w.db.Held()); !strings.Contains(held, `the type "paid" has a handler in the instance on`) {
					t.Errorf("the held rows do not tell the cause: %s", held)
				}
				old.stop()
				w.drained(5 * time.Second)
				w.check(keys(40), 2)
			})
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
