package scenariotest

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
)

// handover is the longest time until a standby has noticed an orderly stop, without sessions.
const handover = 2500 * time.Millisecond

var (
	plainToA = routed(relay.Route{Destination: "a", Formerly: []string{"a"}})
	toAAndB  = branched(branchTo("a"), branchTo("b"))
)

// failsWhile makes one method fail while a switch is on.
func failsWhile(on *atomic.Bool, method string, err error) fault.Plan {
	return func(c fault.Call) (f fault.Fault) {
		if c.Method == method && on.Load() {
			f.Err = err
		}
		return f
	}
}

func (n *node) wantUnfit(cause string) {
	n.t.Helper()
	if err := n.relay.Ready(); !strings.Contains(fmt.Sprint(err), cause) || n.lanes() > 0 {
		n.t.Errorf("it has %d lanes and says %v, want %q", n.lanes(), err, cause)
	}
}

func TestStandby_OtherBranchesComeIntoForceWithTheLastRelay(t *testing.T) {
	t.Parallel()
	withB := func(b relay.Branch) func(*relay.Config) {
		b.Name, b.Destination = "b", "b"
		return branched(branchTo("a"), b)
	}
	for name, routes := range map[string][2]func(*relay.Config){
		"the first branches": {plainToA, toAAndB},
		"another branch":     {branched(branchTo("a")), toAAndB},
		"a retired branch":   {toAAndB, withB(relay.Branch{Retired: true})},
		"a type":             {toAAndB, withB(relay.Branch{Type: "paid"})},
		"a header":           {toAAndB, withB(relay.Branch{WhenHeaders: map[string]string{"region": "eu"}})},
		"a dropped branch":   {toAAndB, withB(relay.Branch{Route: relay.Route{Drop: true}})},
		"a new name":         {branched(branchTo("a")), branched(successor("c", "a"))},
		"a plain route":      {branched(branchTo("a")), plainToA},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				reloaded, last := w.reloading(nil, routes[0]), w.node(nil, routes[0])
				written := w.steady(keys(10), time.Second)
				time.Sleep(defaultLease)
				reloaded.reload(routes[1])
				added := w.node(nil, routes[1])
				time.Sleep(2 * defaultLease)
				if last.lanes() != 256 || moved(added) > 0 || !added.ready() || !reloaded.ready() {
					t.Fatalf("lanes %v, and the new relays say %v and %v", lanesOf(w.db), added.relay.Ready(), reloaded.relay.Ready())
				}
				last.stop()
				w.until(handover, "a takeover", func() bool { return added.lanes()+reloaded.lanes() == 256 })
				returned := w.node(nil, routes[0])
				time.Sleep(2 * defaultLease)
				rounds := written()
				w.drained(time.Second)
				w.checkAt("a", keys(10), rounds)
				for _, a := range w.broker.Log() {
					if wait := a.At.Sub(a.Created); wait > handover {
						t.Fatalf("%s has waited %v", a.Payload, wait)
					}
				}
				if moved(returned) > 0 {
					t.Errorf("a relay with the former routes got %d lanes", moved(returned))
				}
			})
		})
	}
}

func TestStandby_ALoneRelayKeepsItsLanesThroughAReload(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.reloading(nil, plainToA)
		time.Sleep(time.Second)
		n.reload(toAAndB)
		w.put("orders", "k", "1")
		w.drained(time.Second)
		w.wantAt("b", "1")
		if moved(n.node) != 256 {
			t.Errorf("%d lanes moved", moved(n.node))
		}
	})
}

func TestStandby_BesideAnotherProtocol(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"stops", "is killed"} {
		for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
			t.Run(end+", "+claim, func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					w := newWorld(t, memory.ServerConfig{})
					old := w.db.Connect()
					fence, err := old.Join(t.Context(), relay.Member{Fence: driver.Fence{Instance: "old"}, Claim: claim, Host: "old"})
					testutil.Must(t, err)
					_, err = old.Claim(t.Context(), fence, storeapi.AllLanes)
					testutil.Must(t, err)
					var log testutil.Buffer
					n := w.node(nil, claiming(claim), func(c *relay.Config) { c.Logger = log.Logger() })
					w.write("orders", keys(10), 3)
					for range 120 {
						_, err = old.Renew(t.Context(), fence, "")
						testutil.Must(t, err)
						if time.Sleep(time.Second); !n.ready() || len(w.db.Members()) != 1 || n.in.Calls("Publish")+n.in.Calls("Convert") > 0 {
							t.Fatalf("readiness %v, and the leases %+v", n.relay.Ready(), w.db.Members())
						}
					}
					if strings.Count(log.String(), "standing by") != 1 || strings.Contains(log.String(), "lease not written") {
						t.Error(log.String())
					}
					within := defaultLease + handover
					if end == "stops" {
						testutil.Must(t, old.Leave(t.Context(), fence))
						within = handover
					}
					w.drained(within)
					w.check(keys(10), 3)
				})
			})
		}
	}
}

func TestStandby_ARelayThatLacksARouteIsNotReady(t *testing.T) {
	t.Parallel()
	all, typo := routed(relay.Route{}), routed(relay.Route{Topic: "order"})
	for name, c := range map[string]struct {
		old, added, both func(*relay.Config)
		cause            string
	}{
		"by default":       {all, typo, byDefault, `no route matches topic "orders"`},
		"one is active":    {all, typo, active(1), `no route matches topic "orders"`},
		"competing":        {all, typo, claiming(relay.ClaimCompeting), `no route matches topic "orders"`},
		"a missing branch": {toAAndB, plainToA, byDefault, `no route has the branch "b" of topic "orders"`},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				first := w.node(nil, c.old, c.both)
				written := w.steady(keys(10), time.Second)
				time.Sleep(defaultLease)
				added := w.node(nil, c.added, c.both)
				added.neverReady(2 * defaultLease)
				second := w.node(nil, c.old, c.both) // the old revision is restarted
				added.neverReady(time.Second)
				first.stop()
				added.neverReady(3 * defaultLease)
				added.wantUnfit(c.cause)
				written()
				w.drained(2 * time.Second)
				added.neverReady(3 * defaultLease)
				added.stop()
				if name == "a missing branch" {
					second.stop()
					w.retire("b")
				}
				time.Sleep(2 * defaultLease)
				added = w.node(nil, c.added, c.both)
				time.Sleep(time.Second)
				w.until(3*defaultLease, "readiness once the topic is unused", added.ready)
			})
		})
	}
}

func TestStandby_ARolloutStaysHaltedWhenTheOnlyOldRelayRestarts(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		old := w.node(nil, byDefault)
		w.steady(keys(10), time.Second)
		time.Sleep(defaultLease)
		added := w.node(nil, byDefault, routed(relay.Route{Topic: "order"}))
		time.Sleep(time.Second)
		old.stop()
		time.Sleep(defaultLease)
		w.node(nil, byDefault)
		w.drained(defaultLease)
		added.neverReady(3 * defaultLease)
	})
}

func TestStandby_AnUnfitRelayTakesTheLanesOfASlowStopAndStaysUnready(t *testing.T) {
	t.Parallel()
	unopened := func(c *relay.Config) {
		c.Databases[1].Store = fault.NewStore(c.Databases[1].Store, fault.New(failsWhile(switchedOn(), "Open", errDown)))
	}
	for name, c := range map[string]struct {
		plan   fault.Plan
		change func(*relay.Config)
	}{
		"a route":     {nil, routed(relay.Route{Topic: "audit"})},
		"a database":  {nil, unopened},
		"a privilege": {failsWhile(switchedOn(), "Resolve", errDenied), routed(relay.Route{Topic: "orders", Resolve: "query"}, relay.Route{})},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w, stock := newWorld(t, memory.ServerConfig{}), memory.New(memory.Config{Name: "stock"})
				withStock := func(c *relay.Config) {
					c.Databases = append(c.Databases, relay.Database{Name: "stock", Store: stock.Connect()})
				}
				old := w.node(nil, withStock, w.hangingAt("slow"))
				w.put("orders", "slow", "slow 0")
				time.Sleep(3 * time.Second) // until the old relay has announced the topic
				added := w.node(c.plan, withStock, c.change)
				added.neverReady(5 * time.Second)
				old.cancel()
				w.put("audit", "other", "other 0")
				w.until(5*time.Second, "the other key", func() bool { return w.has("other 0") })
				added.neverReady(3 * defaultLease)
			})
		})
	}
}

func TestStandby_AMissingRouteIsFoundAmongManyTopics(t *testing.T) {
	tier.Full(t)
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.node(nil)
		w.steady(keys(20), time.Second)
		time.Sleep(time.Second)
		var added *node
		for round := range 5 {
			for i := range 320 {
				w.put(fmt.Sprint("tenant.", i), "", "event")
			}
			if round == 0 {
				time.Sleep(handover)
				added = w.node(nil, routed(relay.Route{Topic: "tenant.*"}))
				time.Sleep(defaultLease)
			}
			added.neverReady(defaultLease / 2)
		}
		added.wantUnfit(`"orders"`)
	})
}

func TestStandby_RoutesCanBeAddedAndDroppedOnPurpose(t *testing.T) {
	t.Parallel()
	for name, routes := range map[string][2]relay.Route{"added": {{Topic: "other"}, {}}, "dropped": {{}, {Drop: true}}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				old := w.node(nil, routed(routes[0]))
				w.steady(keys(10), time.Second)
				time.Sleep(defaultLease)
				added := w.node(nil, routed(routes[1]))
				time.Sleep(2 * defaultLease)
				if !added.ready() || !old.ready() || old.lanes() == 0 || added.status().Counts.Dropped > 0 {
					t.Errorf("lanes %v, and the relays say %v and %v", lanesOf(w.db), old.relay.Ready(), added.relay.Ready())
				}
			})
		})
	}
}

func TestStandby_CompetingRelaysMayDivideTheTopics(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.node(nil, claiming(relay.ClaimCompeting), routed(relay.Route{Topic: "orders"}))
		w.steady(keys(10), time.Second)
		w.put("audit", "k", "1")
		time.Sleep(defaultLease)
		added := w.node(nil, claiming(relay.ClaimCompeting), routed(relay.Route{Topic: "audit"}))
		w.until(handover, "a delivery", func() bool { return added.relay.Delivered() == 1 && added.ready() })
	})
}

func TestStandby_ACompetingRelayMayDropWhatNoOtherSends(t *testing.T) {
	t.Parallel()
	for dropped, delivers := range map[string]bool{"debug": true, "orders": false} {
		t.Run(dropped, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				w.node(nil, claiming(relay.ClaimCompeting), routed(relay.Route{Topic: "orders"}))
				w.put("audit", "k", "1")
				time.Sleep(defaultLease)
				added := w.node(nil, claiming(relay.ClaimCompeting), routed(relay.Route{Topic: "audit"}), func(c *relay.Config) {
					c.Routes = append(c.Routes, relay.Route{Topic: dropped, Drop: true})
				})
				time.Sleep(defaultLease)
				if (added.relay.Delivered() == 1) != delivers {
					t.Errorf("it has delivered %d events", added.relay.Delivered())
				}
			})
		})
	}
}

func TestStandby_ARelayThatCannotOpenADatabaseIsNotReady(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"it opens", "it is down for all"} {
		t.Run(end, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w, stock := newWorld(t, memory.ServerConfig{}), memory.New(memory.Config{Name: "stock"})
				withStock := func(plan fault.Plan) func(*relay.Config) {
					return func(c *relay.Config) {
						c.Databases = append(c.Databases, relay.Database{Name: "stock", Store: fault.NewStore(stock.Connect(), fault.New(plan))})
					}
				}
				wrong, down := switchedOn(), new(atomic.Bool)
				w.node(nil, withStock(failsWhile(down, "Renew", errDown)))
				time.Sleep(time.Second)
				added := w.node(nil, withStock(failsWhile(wrong, "Open", errDown)))
				added.neverReady(3 * defaultLease)
				added.wantUnfit(`database "stock" not opened yet, although`)
				wrong.Store(end != "it opens")
				down.Store(wrong.Load())
				w.until(defaultLease, "readiness", added.ready)
				w.wantLanes(defaultLease, 128, 128)
			})
		})
	}
}

func TestStandby_RoutesThatLackAPrivilegeDoNotComeIntoForce(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, denied := newWorld(t, memory.ServerConfig{}), switchedOn()
		role, routes := failsWhile(denied, "Resolve", errDenied), routed(relay.Route{Resolve: "query"})
		old := w.reloading(role)
		time.Sleep(time.Second)
		next := old.cfg
		routes(&next)
		_, err := old.relay.Reload(func() (relay.Config, error) { return next, nil })
		if !errors.Is(err, errDenied) {
			t.Fatalf("the reload returns %v", err)
		}
		added := w.node(role, routes)
		added.neverReady(3 * defaultLease)
		added.wantUnfit("permission denied")
		denied.Store(false)
		w.until(defaultLease, "readiness", added.ready)
		old.reload(routes)

		denied.Store(true) // now for all
		third := w.node(role, routes)
		synctest.Wait()
		w.until(defaultLease, "readiness without the privilege", third.ready)
		old.reload(func(c *relay.Config) { c.Memory = 64 << 20 })
	})
}
