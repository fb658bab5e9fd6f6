package scenariotest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func retired(name string) relay.Branch {
	b := branchTo(name)
	b.Retired = true
	return b
}

func (n *node) wantUnready(cause string) {
	n.t.Helper()
	if err := n.relay.Ready(); !strings.Contains(fmt.Sprint(err), cause) {
		n.t.Errorf("it says %v, want %q", err, cause)
	}
}

// wantNoAttempt fails if an event has used an attempt.
func (w *world) wantNoAttempt() {
	w.t.Helper()
	rows := w.db.Pending()
	for _, d := range w.db.Delivered() {
		rows = append(rows, d.Row)
	}
	if i := slices.IndexFunc(rows, func(r relay.Row) bool { return r.Attempts > 0 }); i >= 0 || len(w.db.Dead()) > 0 {
		w.t.Errorf("row %d has used an attempt, and %d are dead", i, len(w.db.Dead()))
	}
}

func TestRollout_ABranchEndsOnlyByName(t *testing.T) {
	t.Parallel()
	for name, orders := range map[string]relay.Route{
		"renamed": {Branches: []relay.Branch{branchTo("a"), branchTo("c")}},
		"plain":   {Destination: "a", Formerly: []string{"a"}},
		"dropped": {Drop: true, Formerly: []string{"a"}},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w, outdated := newWorld(t, memory.ServerConfig{}), routed(relay.Route{Topic: "audit"}, orders)
				w.put("orders", "k", "1")
				w.drainWith(toAAndB)
				w.put("orders", "k", "2")
				if report := w.drainWith(outdated); len(report.Left) != 1 || !strings.Contains(report.Left[0].Why, `"formerly: b"`) {
					t.Errorf("%+v", report)
				}
				if m := w.relay(outdated).Preview(t.Context(), relay.PreviewOptions{})[0].Messages; len(m) == 0 || m[0].Outcome != relay.OutcomeNoRoute {
					t.Errorf("a dry run shows %+v", m)
				}
				bad := w.node(nil, outdated)
				w.put("audit", "k", "another topic")
				time.Sleep(time.Millisecond)
				bad.neverReady(defaultLease)
				bad.wantUnready(`"postrider retire --topic orders --branch b --rollback"`)
				if waits := bad.status().BranchWaits; len(waits) != 1 || w.has("2") || !w.has("another topic") {
					t.Errorf("accepted %q, and the waits are %+v", w.accepted(), waits)
				}
				w.node(nil, toAAndB)
				w.drained(2 * handover)
				w.wantAt("b", "1", "2")
				bad.wantUnfit(`no route has the branch "b"`)
			})
		})
	}
}

func TestRollout_ARetiredBranchCanBeRemoved(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		old := w.node(nil, toAAndB)
		w.put("orders", "k", "1")
		time.Sleep(3 * defaultLease)
		early := w.reloading(nil, branched(branchTo("a")))
		time.Sleep(time.Millisecond)
		early.neverReady(defaultLease) // although the topic is quiet
		early.reload(branched(branchTo("a"), retired("b")))
		w.until(time.Second, "readiness", early.ready)
		old.stop()
		time.Sleep(handover)
		last := w.node(nil, branched(branchTo("a")))
		time.Sleep(time.Second)
		w.until(time.Millisecond, "readiness", last.ready)
		early.stop()
		w.put("orders", "k", "2")
		w.drained(2 * handover)
		w.wantAt("a", "1", "2")
		w.wantAt("b", "1")
	})
}

// A standby must not write the record that it has planned before another relay changed it.
func TestRollout_AStandbyReadsTheRecordBeforeItChangesIt(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		slowFetch := func(c fault.Call) (f fault.Fault) {
			if c.Method == "Fetch" {
				f.Before = time.Second
			}
			return f
		}
		standby, other := w.reloading(slowFetch, branched(branchTo("a"))), w.node(nil, branched(branchTo("a")))
		w.write("orders", keys(10), 1)
		time.Sleep(defaultLease)
		standby.reload(toAAndB)
		time.Sleep(defaultLease)
		other.kill()
		time.Sleep(time.Second)
		if _, err := onetopic.SetBranches(t.Context(), w.db, "orders", []string{"a", "c"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * defaultLease)
		standby.wantUnready(`the branch "c"`)
	})
}

func TestRollout_AnUnfitRelayStaysSoWithoutItsWitness(t *testing.T) {
	t.Parallel()
	unopened := func(c *relay.Config) {
		c.Databases[1].Store = fault.NewStore(c.Databases[1].Store, fault.New(failsWhile(switchedOn(), "Open", errDown)))
	}
	for name, c := range map[string]struct {
		plan   fault.Plan
		change func(*relay.Config)
	}{
		"a route":                        {nil, routed(relay.Route{Topic: "order"})},
		"a database":                     {nil, unopened},
		"a privilege":                    {failsWhile(switchedOn(), "Resolve", errDenied), routed(relay.Route{Resolve: "query"})},
		"a broker":                       {outages["refused"](switchedOn()), byDefault},
		"a destination":                  {cutOff(switchedOn()), byDefault},
		"a destination that only it has": {cutOff(switchedOn()), routed(relay.Route{Destination: "typo"})},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w, stock := newWorld(t, memory.ServerConfig{}), memory.New(memory.Config{Name: "stock"})
				withStock := func(c *relay.Config) {
					c.Databases = append(c.Databases, relay.Database{Name: "stock", Store: stock.Connect()})
				}
				old := w.node(nil, withStock)
				written := w.steady(keys(10), time.Second)
				time.Sleep(defaultLease)
				added := w.node(c.plan, withStock, c.change)
				added.neverReady(2 * defaultLease)
				written()
				added.neverReady(4 * defaultLease)
				old.stop()
				added.neverReady(4 * defaultLease)
			})
		})
	}
}

func TestRollout_ARefusalOnTrialCountsAgainstTheRelay(t *testing.T) {
	t.Parallel()
	faults := map[string]struct {
		plan  fault.Plan
		route relay.Route
	}{
		"a secret":      {failsWhile(switchedOn(), "Publish", relay.Rejected(errRefused)), relay.Route{MaxAttempts: 1}},
		"a destination": {nil, relay.Route{Destination: "{header.tenant}"}},
	}
	for name, c := range faults {
		for _, peer := range []string{"by default", "sharing", "competing"} {
			t.Run(name+", "+peer, func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					w, both := newWorld(t, memory.ServerConfig{}), active(256)
					switch peer {
					case "by default":
						both = byDefault
					case "competing":
						both = claiming(relay.ClaimCompeting)
					}
					old := w.node(nil, both)
					written := w.steady(keys(20), time.Second)
					time.Sleep(defaultLease)
					added := w.node(c.plan, both, routed(c.route))
					if peer == "competing" { // no lanes bring it events, so let it win a claim
						old.in.Pause()
						time.Sleep(1500 * time.Millisecond)
						old.in.Resume()
						time.Sleep(handover)
					}
					added.neverReady(3 * defaultLease)
					old.stop()
					added.neverReady(2 * defaultLease)
					added.stop()
					w.node(nil, both)
					rounds := written()
					w.drained(2 * time.Minute)
					w.wantNoAttempt()
					if got := len(w.accepted()); got != 20*rounds {
						t.Errorf("%d of %d events were accepted", got, 20*rounds)
					}
				})
			})
		}
	}
}

func TestRollout_AReloadedRouteIsOnTrialToo(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.node(nil)
		n := w.reloading(nil)
		written := w.steady(keys(20), time.Second)
		time.Sleep(defaultLease)
		n.reload(routed(relay.Route{Destination: "{header.tenant}"}))
		time.Sleep(2 * defaultLease)
		n.wantUnready(`broker "default"`)
		n.reload(routed(relay.Route{}))
		rounds := written()
		w.drained(defaultLease)
		w.wantNoAttempt()
		w.check(keys(20), rounds)
		w.until(defaultLease, "readiness", n.ready)
	})
}

func refusingPoison(refusal error) memory.ServerConfig {
	return memory.ServerConfig{Verdict: func(e relay.Event) error {
		if string(e.Payload) == "poison" {
			return refusal
		}
		return nil
	}}
}

// staysReady fails unless the relay is ready for a minute.
func (n *node) staysReady() {
	n.t.Helper()
	for range 60 {
		if time.Sleep(time.Second); !n.ready() {
			n.t.Fatal(n.relay.Ready())
		}
	}
}

// wantPoisonCounted fails if a poison event waits and has used no attempt.
func (w *world) wantPoisonCounted() {
	w.t.Helper()
	for _, row := range w.db.Pending() {
		if string(row.Payload) == "poison" && row.Attempts == 0 {
			w.t.Errorf("the refusal of key %q has not counted", row.Key.Key)
		}
	}
}

func TestRollout_APoisonEventKeepsNoGoodRelayOut(t *testing.T) {
	t.Parallel()
	for name, refusal := range map[string]error{"rejected": relay.Rejected(errRefused), "permanent": relay.Permanent(errRefused)} {
		for _, others := range []string{"flow", "are rare", "have no relay left"} {
			t.Run(name+", other events "+others, func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					w := newWorld(t, refusingPoison(refusal))
					old := w.node(nil)
					w.put("orders", "first", "healthy")
					time.Sleep(time.Second)
					added := w.node(nil)
					w.wantLanes(defaultLease, 128, 128)
					for _, key := range []string{"a", "b", "c", "d", "e", "f"} {
						w.put("orders", key, "poison")
					}
					w.until(time.Second, "a refusal", func() bool { return added.in.Calls("Publish") > 0 })
					switch others {
					case "flow":
						w.steady(keys(20), time.Second)
					case "have no relay left":
						old.stop()
					}
					time.Sleep(3 * defaultLease / 2)
					added.staysReady()
					w.wantPoisonCounted()
				})
			})
		}
	}
}

func TestRollout_ABurstOfPoisonKeepsNoGoodRelayOut(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, refusingPoison(relay.Permanent(errRefused)))
		w.node(nil)
		w.put("orders", "first", "healthy")
		time.Sleep(time.Second)
		added := w.node(nil)
		w.wantLanes(defaultLease, 128, 128)
		for _, key := range keys(800) {
			w.put("orders", key, "poison")
		}
		w.until(time.Second, "a refusal", func() bool { return added.in.Calls("Publish") > 0 })
		time.Sleep(3 * defaultLease / 2)
		added.staysReady()
		w.wantPoisonCounted()
	})
}

// failFirst starts a relay beside another, and lets it fail with its first events, which
// are of the topic "audit". After that, "orders" flow.
func (w *world) failFirst(audit relay.Route, payload string, events int) (old, added *node) {
	old = w.node(nil, routed(relay.Route{Topic: "audit"}, relay.Route{Topic: "orders"}))
	w.put("orders", "first", "healthy")
	time.Sleep(time.Second)
	added = w.node(nil, routed(audit, relay.Route{Topic: "orders"}))
	w.wantLanes(defaultLease, 128, 128)
	for _, key := range keys(events) {
		w.put("audit", key, payload)
	}
	time.Sleep(100 * time.Millisecond)
	w.steady(keys(8), time.Second)
	w.until(time.Second, "a suspicion", func() bool { return strings.Contains(fmt.Sprint(added.relay.Ready()), `route "audit"`) })
	return old, added
}

func TestRollout_PoisonOfARareRouteKeepsNoGoodRelayOut(t *testing.T) {
	t.Parallel()
	rejected, permanent := relay.Rejected(errRefused), relay.Permanent(errRefused)
	for name, c := range map[string]struct {
		refusal     error
		destination string // by default, it is that of "orders" too
		events      int
	}{
		"rejected":                    {rejected, "", 4},
		"permanent":                   {permanent, "", 4},
		"a burst":                     {permanent, "", 160},
		"at a destination of its own": {permanent, "audit", 4},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, refusingPoison(c.refusal))
				old, added := w.failFirst(relay.Route{Topic: "audit", Destination: c.destination}, "poison", c.events)
				w.until(10*defaultLease, "readiness", added.ready)
				added.staysReady()
				old.stop()
				w.put("audit", "later", "poison")
				added.staysReady()
				w.wantPoisonCounted()
			})
		})
	}
}

func TestRollout_AGoodRouteDoesNotExcuseAWrongOne(t *testing.T) {
	t.Parallel()
	for name, lull := range map[string]time.Duration{"at once": 0, "after a lull": 12 * defaultLease} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				_, added := w.failFirst(relay.Route{Topic: "audit", Destination: "{header.tenant}"}, "healthy", 4)
				time.Sleep(lull)
				for round := range 40 {
					for _, key := range keys(8) {
						w.put("audit", key, "healthy")
					}
					if round == 0 {
						w.until(3*time.Second, "a doubt", func() bool { return !added.ready() })
					}
					added.neverReady(3 * time.Second)
				}
				w.wantNoAttempt()
				if waiting := len(w.db.Pending()); waiting > 40 {
					t.Errorf("%d events wait", waiting)
				}
			})
		})
	}
}

func TestRollout_AWrongSecretUsesNoAttemptOfAnUntriedRoute(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, routes := newWorld(t, memory.ServerConfig{}), routed(relay.Route{Topic: "audit", Destination: "audit"}, relay.Route{Topic: "orders"})
		old := w.node(nil, routes)
		w.steady(keys(8), time.Second)
		time.Sleep(defaultLease) // until a renewal says that it delivers
		added := w.node(failsWhile(switchedOn(), "Publish", relay.Rejected(errRefused)), routes)
		added.neverReady(2 * defaultLease)
		old.stop()
		time.Sleep(handover)
		w.put("audit", "k", "healthy")
		added.neverReady(2 * defaultLease)
		w.wantNoAttempt()
	})
}
