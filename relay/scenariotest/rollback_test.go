package scenariotest

import (
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/stored/branchrecord"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

var onlyToA = branched(branchTo("a"))

func TestRollback_AMissingBranchDelaysOnlyItself(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, a, b := newWorld(t, memory.ServerConfig{}), branchTo("a"), branchTo("b")
		put := func(typ, region string) {
			w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: "k"}, Type: typ, Headers: map[string]string{"region": region}, Payload: []byte(typ + " " + region)})
		}
		a.Type = "order.*"
		put("order.first", "us")
		w.drainWith(branched(a, b))
		b.Type, b.WhenHeaders = "*.paid", map[string]string{"region": "eu*"}
		w.drainWith(branched(a, b)) // the last conditions count, although no event has met them

		put("order.paid", "eu")
		if m := w.preview(relay.PreviewOptions{}, branched(a)); len(m) != 2 || m[0].Outcome != relay.OutcomeSend || m[1].Outcome != relay.OutcomeNoRoute {
			t.Errorf("a dry run shows %+v", m)
		}
		if report := w.drainWith(branched(a)); report.Delivered != 1 || len(report.Left) != 1 || !strings.Contains(report.Left[0].Why, "postrider retire") {
			t.Errorf("%+v", report)
		}
		old := w.node(nil, branched(a))
		put("order.paid", "us")
		put("bill.paid", "eu") // only the missing branch takes it
		put("order.sent", "eu")
		time.Sleep(time.Second)
		w.wantAt("a", "order.first us", "order.paid eu", "order.paid us", "order.sent eu")
		old.neverReady(defaultLease)
		old.wantUnready(`"postrider retire --topic orders --branch b --rollback"`)
		if waits := old.status().BranchWaits; len(waits) != 1 || waits[0].HoldsTopic {
			t.Errorf("%+v", waits)
		}

		w.node(nil, branched(a, b))
		w.drained(2 * handover)
		w.wantAt("b", "order.first us", "order.paid eu", "bill.paid eu")
		old.wantUnfit(`no route has the branch "b"`)
	})
}

// withTypeAtB returns routes whose branch b takes the events of some types.
func withTypeAtB(pattern string) func(*relay.Config) {
	b := branchTo("b")
	b.Type = pattern
	return branched(branchTo("a"), b)
}

func (w *world) putTypes(types ...string) {
	for _, typ := range types {
		w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: "k"}, Type: typ, Payload: []byte(typ)})
	}
}

// A converted record has no conditions until a relay that has its branches has split an event.
func TestRollback_UnknownConditionsAreNotGuessed(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"", "old"} {
		t.Run("from type "+before, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				w.putTypes("old")
				w.drainWith(withTypeAtB(before))
				w.db.Pause(onetopic.Record("orders", []string{"a", "b"}))
				w.putTypes("new", "old")
				if report := w.drainWith(onlyToA); len(report.Left) != 1 || !strings.Contains(report.Left[0].Why, "the topic's events wait") {
					t.Errorf("%+v", report)
				}
				w.drainWith(withTypeAtB("new"))
				w.wantAt("a", "old", "new", "old")
				w.wantAt("b", "old", "new")

				w.putTypes("new")
				w.drainWith(onlyToA)
				w.wantAt("a", "old", "new", "old", "new")
			})
		})
	}
}

func TestRollback_MayAlsoChangeTheConditionsOfAnotherBranch(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, a := newWorld(t, memory.ServerConfig{}), branchTo("a")
		w.putTypes("b1")
		w.drainWith(withTypeAtB("b*"))
		a.Type = "a*"
		for _, n := range []string{"2", "3"} {
			w.putTypes("a"+n, "b"+n)
			w.drainWith(branched(a))
		}
		w.wantAt("a", "b1", "a2", "a3")
		w.drainWith(withTypeAtB("b*"))
		w.wantAt("b", "b1", "b2", "b3")
	})
}

func TestRollback_ACommandEndsTheBranch(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		before  func(*relay.Config)
		ends    []string
		rolling bool
	}{
		"restart":        {onlyToA, []string{"b"}, false},
		"rolling":        {onlyToA, []string{"b"}, true},
		"plain":          {routed(relay.Route{Destination: "a"}), nil, false},
		"plain, rolling": {routed(relay.Route{Destination: "a"}), nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				deployed := w.node(nil, toAAndB)
				w.put("orders", "k", "1")
				time.Sleep(time.Second)
				if !test.rolling {
					deployed.stop()
				}
				old := w.node(nil, test.before)
				time.Sleep(time.Millisecond)
				old.neverReady(defaultLease)
				w.retireByCommand(operate.Retirement{Branches: test.ends})
				w.put("orders", "k", "2")
				w.until(3*defaultLease, "readiness", old.ready)
				if test.rolling {
					deployed.stop()
				}
				time.Sleep(2 * handover)
				w.empty()
				old.stop()
				w.put("orders", "k", "3")
				w.drainWith(toAAndB)
				w.wantAt("a", "1", "2", "3")
				if test.rolling { // the deployed relay has kept the branch until its stop
					w.wantAt("b", "1", "2", "3")
				} else {
					w.wantAt("b", "1", "3")
				}
			})
		})
	}
}

func TestRollback_ARetirementOutlastsARestartUntilItIsUndone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.put("orders", "k", "1")
		w.drainWith(toAAndB)
		w.retireByCommand(operate.Retirement{Branches: []string{"b"}, Stances: besideARelayThatHasIt})
		if record := w.db.Controls()[0].Reason; strings.Contains(record, "operator") {
			t.Errorf("the record is %q", record)
		}
		w.put("orders", "k", "2")
		w.node(nil, toAAndB)
		w.drained(time.Second)
		w.retireByCommand(operate.Retirement{Branches: []string{"b"}, Undo: true})
		w.put("orders", "k", "3")
		w.drained(2 * time.Second)
		w.wantAt("a", "1", "2", "3")
		w.wantAt("b", "1", "3")
	})
}

func TestRollback_ARetirementHoldsUntilTheRoutesAgree(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.putTypes("1")
		w.drainWith(toAAndB)
		w.retireByCommand(operate.Retirement{Branches: []string{"b"}, Stances: besideARelayThatHasIt})
		w.putTypes("2")
		w.drainWith(toAAndB)

		w.drainWith(branched(branchTo("a"), retired("b"))) // from here on, the routes decide again
		w.putTypes("3")
		w.drainWith(toAAndB)
		w.wantAt("a", "1", "2", "3")
		w.wantAt("b", "1", "3")
	})
}

func TestRollback_ByAReloadTheBranchWaitsAsReported(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.reloading(nil, withTypeAtB("b*"))
		w.putTypes("b1")
		w.drained(time.Second)
		n.reload(onlyToA)
		w.putTypes("b2")
		time.Sleep(time.Minute)
		n.wantUnready("so its events wait")
		w.wantAt("a", "b1", "b2")
		w.wantAt("b", "b1")
		n.reload(withTypeAtB("b*"))
		w.drained(time.Second)
		w.wantAt("b", "b1", "b2")
	})
}

func TestRollback_ANewBranchThatCannotReplaceTheMissingOneStopsNothing(t *testing.T) {
	t.Parallel()
	for name, routes := range map[string]func(*relay.Config){
		"retired":  branched(branchTo("a"), retired("c")),
		"dropping": branched(branchTo("a"), relay.Branch{Name: "c", Route: relay.Route{Drop: true}}),
		"renamed":  branched(successor("c", "a")),
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				w.putTypes("b1")
				w.drainWith(withTypeAtB("b*"))
				w.putTypes("b2", "a3")
				w.drainWith(routes)
				w.wantAt("a", "b1", "b2", "a3")
				w.drainWith(withTypeAtB("b*"))
				w.wantAt("b", "b1", "b2")
			})
		})
	}
}

func TestRollback_ToAPlainRouteEachMessageHasTheWholeCommand(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var branches []relay.Branch
		command := "postrider retire --topic orders"
		for _, name := range keys(10 * selfreport.ListedLacks) {
			branches, command = append(branches, branchTo(name)), command+" --branch "+name
		}
		deployed := w.node(nil, branched(branches...))
		w.putTypes("1")
		w.drained(time.Second)
		var log testutil.Buffer
		old := w.node(nil, routed(relay.Route{Destination: "a"}), func(c *relay.Config) { c.Logger = log.Logger() })
		time.Sleep(handover)
		deployed.stop()
		time.Sleep(handover)
		old.wantUnready("so the topic's events wait")
		if whole, all := strings.Count(log.String(), command), strings.Count(log.String(), "postrider retire"); whole != all || all == 0 {
			t.Errorf("%d of %d commands name all branches:\n%s", whole, all, log.String())
		}
	})
}

// deployToSilentTopics records the branches a and b for ten times as many topics as a fetch carries.
func (w *world) deployToSilentTopics() {
	for _, name := range keys(320) {
		w.put("silent."+name, "k", "1")
	}
	w.drainWith(toAAndB)
}

func TestRollback_ARetirementReachesSilentTopics(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.deployToSilentTopics()
		old := w.node(nil, onlyToA)
		time.Sleep(2 * time.Minute)
		old.wantUnready("postrider retire")
		w.retireByCommand(operate.Retirement{Branches: []string{"b"}})
		w.until(3*defaultLease, "readiness", old.ready)
	})
}

func TestRollback_AReloadUndoesNoRetirementOfASilentTopic(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.deployToSilentTopics()
		n := w.reloading(fault.Random(1, fault.Rates{Delay: 1, MaxDelay: 40 * time.Millisecond}), toAAndB)
		time.Sleep(2 * time.Minute)
		w.retireByCommand(operate.Retirement{Branches: []string{"b"}, Stances: besideARelayThatHasIt})
		time.Sleep(time.Second)
		n.reload(withTypeAtB("b*"))
		time.Sleep(time.Minute)
		for _, c := range w.db.Controls() {
			if !branchrecord.Has(c.Reason, branchrecord.Retired("b")) {
				t.Fatalf("the record of %s is %q", c.Name, c.Reason)
			}
		}
	})
}
