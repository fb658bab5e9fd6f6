package relay_test

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/selfreport"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/fault"
	"github.com/postrider/postrider/relay/memory"
)

// olderRelay starts a relay that announces nothing and claims no lanes.
func (w *world) olderRelay() *node {
	return w.node(nil, w.older(true), func(c *relay.Config) { c.Host = "old-host" })
}

func TestBranches_NoRecordIsWrittenBesideAnOlderRelay(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		old := w.olderRelay()
		time.Sleep(time.Second)
		var log testutil.Buffer
		routes := routed(relay.Route{Topic: "orders", Branches: []relay.Branch{branchTo("a")}}, relay.Route{Destination: "plain"})
		n := w.node(nil, routes, func(c *relay.Config) { c.Logger = log.Logger() })
		w.put("orders", "k", "1")
		w.put("other", "k", "2")
		time.Sleep(time.Minute)
		w.wantAt("plain", "2")
		const cause = `"old-host" is of an earlier release`
		waits := n.status().BranchWaits
		if len(w.db.Controls()) > 0 || n.in.Calls("Split") > 0 || len(waits) != 1 || !strings.Contains(waits[0].Problem, cause) {
			t.Errorf("controls %+v, %d splits, waits %+v", w.db.Controls(), n.in.Calls("Split"), waits)
		}
		if lines := strings.Count(log.String(), "is of an earlier release"); lines != 1 {
			t.Errorf("%d lines in the log:\n%s", lines, log.String())
		}
		if !slices.ContainsFunc(w.db.Members(), func(m relay.Member) bool {
			_, encoded := selfreport.Detach(m.Unreachable)
			report := selfreport.Decode(encoded)
			return strings.Contains(report.Error, cause) && report.Fleet.Branches.Barred
		}) {
			t.Error("no lease tells of the wait")
		}
		old.stop()
		w.drained(5 * time.Second)
		w.wantAt("a", "1")
	})
}

func TestBranches_AnOlderRelayThatComesLaterStopsSplitsButNoCopies(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		down := w.outageAt("a")
		n := w.reloading(nil, branched(branchTo("a")))
		w.put("orders", "k", "1")
		time.Sleep(time.Second)
		old := w.olderRelay()
		time.Sleep(30 * time.Second)
		w.put("orders", "k", "2")
		down.Store(false)
		time.Sleep(time.Minute)
		w.wantAt("a", "1")
		old.stop()
		w.drained(5 * time.Second)
		w.wantAt("a", "1", "2")

		w.olderRelay()
		time.Sleep(30 * time.Second)
		w.put("orders", "k", "3")
		n.reload(routed(relay.Route{Destination: "a", Formerly: []string{"a"}})) // the way back stays open
		w.drained(5 * time.Second)
		w.wantAt("a", "1", "2", "3")
	})
}

func TestBranches_TheFirstRecordIsFollowedByARenewal(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.node(fault.Script{{Method: "SetBranches", Fault: fault.Fault{Before: 100 * time.Millisecond}}}.Plan(), branched(branchTo("a")))
		time.Sleep(time.Minute)
		before := n.in.Calls("Renew")
		w.until(time.Minute, "a renewal", func() bool { return n.in.Calls("Renew") > before })
		w.put("orders", "k", "1")
		w.olderRelay()
		w.until(time.Second, "the older relay is noticed", func() bool { return len(n.status().BranchWaits) == 1 })
		if len(w.db.Controls()) == 0 {
			t.Error("it was noticed before the record")
		}
	})
}

func TestBranches_ARefusedRecordIsAnnouncedUntilItIsWritten(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var granted atomic.Bool
		w.node(func(c fault.Call) fault.Fault {
			if c.Method == "SetBranches" && !granted.Load() {
				return fault.Fault{Err: relay.Misconfigured(errors.New("the role lacks INSERT"))}
			}
			return fault.Fault{}
		}, branched(branchTo("a")))
		announced := func() bool {
			_, encoded := selfreport.Detach(w.db.Members()[0].Unreachable)
			report := selfreport.Decode(encoded)
			return report.Fleet.Branches.Refused && strings.Contains(report.Error, "lacks INSERT")
		}
		w.put("orders", "k", "1")
		if time.Sleep(defaultLease); !announced() {
			t.Error("the lease does not tell of the refusal")
		}
		granted.Store(true)
		w.drained(5 * time.Second)
		if time.Sleep(defaultLease); announced() {
			t.Error("the refusal has outlived its cause")
		}
		w.wantAt("a", "1")
	})
}

// A relay that was frozen while the first record was written joins again without opening the outbox.
// With new lanes, it would read held events before the guards.
func TestBranches_AnOlderRelayThatComesLaterGetsNoLanes(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		down := w.outageAt("a")
		n := w.reloading(nil, branched(branchTo("a")))
		w.put("orders", "k", "1")
		time.Sleep(time.Second)
		w.node(nil, w.older(false), routed(relay.Route{Topic: "other"}))
		if time.Sleep(time.Minute); n.lanes() != 256 || moved(n.node) != 256 {
			t.Fatalf("with branches: lanes %v", lanesOf(w.db))
		}
		n.reload(routed(relay.Route{Destination: "a", Formerly: []string{"a"}}))
		if time.Sleep(time.Minute); n.lanes() != 256 || moved(n.node) != 256 {
			t.Fatalf("while a copy waits: lanes %v", lanesOf(w.db))
		}
		down.Store(false)
		w.drained(time.Minute)
		w.wantLanes(time.Minute, 128, 128)
	})
}

// The older relay would claim its share of the lanes that are on their way to a current one.
func TestBranches_NoLanesMoveBesideAnOlderRelay(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		first := w.node(nil, branched(branchTo("a")))
		time.Sleep(time.Second)
		old := w.node(nil, w.older(false), routed(relay.Route{Topic: "other"}))
		time.Sleep(time.Minute)
		w.node(nil, branched(branchTo("a")))
		if time.Sleep(time.Minute); first.lanes() != 256 || moved(old) != 0 {
			t.Fatalf("lanes %v, of which the older relay has %d", lanesOf(w.db), old.lanes())
		}
		old.stop()
		w.wantLanes(time.Minute, 128, 128)
	})
}
