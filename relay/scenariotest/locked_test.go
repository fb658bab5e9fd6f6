package scenariotest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/lockstore"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// locking locks rows for a minute, and returns the setting with which a relay meets the locks.
func (w *world) locking(rows ...relay.Row) func(*relay.Config) {
	locks := &lockstore.Locks{}
	locks.Lock(time.Minute, rows...)
	return func(c *relay.Config) { c.Databases[0].Store, c.Databases[0].Batch = locks.On(w.db.Connect()), 50 }
}

// onlyPending checks that all rows in the outbox have one key.
func (w *world) onlyPending(key string, n int) {
	w.t.Helper()
	rows := w.db.Pending()
	if len(rows) != n || slices.ContainsFunc(rows, func(r relay.Row) bool { return r.Key.Key != key }) {
		w.t.Fatalf("%d rows are pending, want only the %d of key %q", len(rows), n, key)
	}
}

func TestLockedRow_DelaysOnlyItsKey(t *testing.T) {
	t.Parallel()
	for name, setting := range map[string]func(*relay.Config){
		"poll":     func(*relay.Config) {},
		"tail":     func(c *relay.Config) { c.Databases[0].Read = relay.ReadTail },
		"branches": branched(branchTo("orders")),
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				w.write("orders", []string{"locked"}, 500) // more than the buffer holds
				defer w.start(w.relay(w.locking(w.db.Pending()[0]), setting))()
				w.write("orders", []string{"a", "b"}, 500)
				time.Sleep(2 * lockstore.Wait)
				w.onlyPending("locked", 500)
				w.drained(time.Minute)
				w.checkAt("orders", []string{"locked", "a", "b"}, 500)
			})
		})
	}
}

func TestLockedRow_HoldsUpNeitherItsLaneNorAStop(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		locks := w.locking(w.put("orders", "", "locked"))
		first := w.node(nil, locks)
		time.Sleep(2 * lockstore.Wait)
		if took := first.stop(); took > time.Second {
			t.Errorf("the stop took %v", took)
		}
		w.node(nil, locks)
		w.node(nil, locks)
		time.Sleep(20 * time.Second)
		for i := range 2000 {
			w.put("orders", fmt.Sprint(i), "other")
		}
		time.Sleep(time.Second)
		w.onlyPending("", 1)
		w.drained(time.Minute)
	})
}

// After a crash, the first event of a destination gets a marker before it is sent alone.
func TestLockedRow_DoesNotHoldUpTheSlowStart(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		crashing := w.node(nil)
		time.Sleep(time.Second)
		crashing.kill()
		locks := w.locking(w.put("orders", "locked", "locked 0"))
		w.write("orders", []string{"a", "b"}, 10)
		w.node(nil, locks)
		time.Sleep(30 * time.Second)
		w.onlyPending("locked", 1)
		w.drained(time.Minute)
	})
}

func TestLockedRow_KeepsItsFailureUntilTheLockEnds(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		refusals := 0
		w := newWorld(t, memory.ServerConfig{Verdict: func(e relay.Event) error {
			if string(e.Payload) != "bad" {
				return nil
			}
			refusals++
			return relay.Permanent(errRefused)
		}})
		locks := w.locking(w.put("orders", "k", "bad"), w.put("orders", "", "bad"))
		w.put("orders", "k", "behind")
		stop := w.start(w.relay(locks))
		time.Sleep(70 * time.Second)
		stop()
		if held, dead := len(w.db.Held()), len(w.db.Dead()); held != 2 || dead != 1 || refusals != 2 || w.has("behind") {
			t.Errorf("%d held, %d dead, %d refusals, accepted %q", held, dead, refusals, w.accepted())
		}
	})
}

func TestLockedRow_ADrainNamesItsHolder(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		locks := w.locking(w.put("orders", "locked", "locked"))
		w.put("orders", "other", "other")
		if report := w.drainWith(locks); report.Delivered != 1 || !strings.Contains(fmt.Sprint(report.Left), lockstore.Holder) {
			t.Errorf("%+v", report)
		}
	})
}

// The keys have ten times the bytes that the list of one topic holds.
func TestLockedRow_AWholeLockedBacklogDelaysOnlyItsTopic(t *testing.T) {
	tier.Full(t)
	inBubble(t, func(t *testing.T) {
		const rows = 20000
		w := newWorld(t, memory.ServerConfig{})
		for i := range rows {
			w.put("edited", fmt.Sprintf("%0200d", i), "locked")
		}
		defer w.start(w.relay(w.locking(w.db.Pending()...), func(c *relay.Config) { c.Databases[0].Batch = 500 }))()
		time.Sleep(10 * time.Second)
		w.put("orders", "k", "other")
		time.Sleep(time.Second)
		if settled, sent := len(w.db.Delivered()), len(w.accepted()); settled != 1 || sent > rows/4 {
			t.Errorf("%d settled and %d sent beside the locks", settled, sent)
		}
		w.drained(2 * time.Minute)
		if sent := len(w.accepted()); sent != rows+1 {
			t.Errorf("%d sent, want %d", sent, rows+1)
		}
	})
}

func TestLockedRow_ThatNoBranchTakesIsNotOvertaken(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, narrow := newWorld(t, memory.ServerConfig{}), branchTo("a")
		narrow.Type = "taken"
		for _, typ := range []string{"untaken", "taken"} {
			w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: "k"}, Type: typ, Payload: []byte(typ)})
		}
		first := w.node(nil, w.locking(w.db.Pending()[0]), branched(narrow))
		time.Sleep(5 * lockstore.Wait)
		first.stop()
		w.drainWith(branched(branchTo("a")))
		w.wantAt("a", "untaken", "taken")
	})
}
