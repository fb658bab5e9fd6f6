package scenariotest

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// scanBeforeFetch returns when a scan of held keys is in flight that will read the table before any fetch does.
func (n *node) scanBeforeFetch() {
	scanning := make(chan struct{})
	signal := sync.OnceFunc(func() { close(scanning) })
	n.in.Use(func(c fault.Call) fault.Fault {
		if c.Method != "HeldKeys" {
			return fault.Fault{}
		}
		signal()
		return fault.Fault{Before: time.Second}
	})
	<-scanning
	n.in.Use(fault.Script{{Method: "Fetch", Fault: fault.Fault{Before: 2 * time.Second}}}.Plan())
	synctest.Wait() // earlier fetches have returned
}

// splitFirstAndHoldSecond leaves what a relay with the branch a does: the copy of a key's first event
// waits for a retry, and its second event is held and due.
func (w *world) splitFirstAndHoldSecond() {
	w.recordA("orders")
	first := w.put(naming.CopyTopic("orders", "a"), "k", "1")
	second := w.put("orders", "k", "2")
	_, err := w.db.Settle(w.t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{
		{Ref: first.Ref, Held: storeapi.HeldRetry, After: 10 * time.Second},
		{Ref: second.Ref, Held: storeapi.HeldRetry},
	}})
	testutil.Must(w.t, err)
}

// The relay has a plain route, and has not noticed that one with branches has served its lane.
func TestBranches_AHeldKeyThatTheScanFindsFirstWaitsForItsCopy(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ many, reload, seen bool }{
		"few records, and the topic had one": {seen: true},
		"many records":                       {many: true},
		"many records that are listed again": {many: true, reload: true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				if c.many {
					w.silentTopics()
				}
				if c.seen {
					w.recordA("orders") // the relay removes it
				}
				r := w.reloading(nil, func(c *relay.Config) {
					c.Routes = []relay.Route{{Topic: "orders", Destination: "a", Formerly: []string{"a"}}, {Branches: []relay.Branch{branchTo("a")}}}
					c.Databases[0].Read = relay.ReadPoll
					c.Databases[0].Store = fault.WithoutLeases(c.Databases[0].Store)
				})
				time.Sleep(10 * time.Second)
				r.scanBeforeFetch()
				w.splitFirstAndHoldSecond()
				if c.reload {
					r.reload(func(c *relay.Config) {
						c.Routes = append([]relay.Route{{Topic: "other", Destination: "b"}}, c.Routes...)
					})
				}
				w.drained(2 * time.Minute)
				w.wantAt("a", "1", "2")
			})
		})
	}
}
