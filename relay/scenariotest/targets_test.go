package scenariotest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
)

var (
	shopHandler = relay.Target{Handler: "shop.handle"}
	kafkaTarget = relay.Target{Kind: "kafka"}
)

// to makes the world's broker a target, and confirms the move there. The model has unconfirmed moves.
func to(target relay.Target) func(*relay.Config) {
	return func(c *relay.Config) {
		c.Targets, c.ConfirmMove = map[string]relay.Target{"default": target}, cmp.Or(target.Hosts, target.Kind, "handler")
	}
}

func claiming(mode string) func(*relay.Config) {
	return func(c *relay.Config) { c.Databases[0].Claim = mode }
}

func TestTargets_ANewcomerWithAnotherTargetStandsBy(t *testing.T) {
	t.Parallel()
	for name, targets := range map[string][2]relay.Target{
		"a broker beside a handler": {shopHandler, kafkaTarget},
		"a handler beside a broker": {kafkaTarget, shopHandler},
		"two handlers":              {shopHandler, {Handler: "billing.handle"}},
		"two kinds of broker":       {kafkaTarget, {Kind: "file"}},
		"two servers":               {{Kind: "nats", Hosts: "a:1"}, {Kind: "nats", Hosts: "b:1"}},
		"an embedded relay":         {shopHandler, {}},
	} {
		for _, mode := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
			t.Run(name+", "+mode, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t, memory.ServerConfig{})
					var log testutil.Buffer
					first := w.node(nil, to(targets[0]), claiming(mode), func(c *relay.Config) { c.Host = "first" })
					time.Sleep(time.Second)
					second := w.node(nil, to(targets[1]), claiming(mode), func(c *relay.Config) { c.Logger = log.Logger() })
					written := w.steady(keys(20), time.Second)
					time.Sleep(3 * defaultLease)
					if n := second.in.Calls("Publish"); n > 0 || moved(first, second) != 256 || !second.ready() {
						t.Errorf("the newcomer made %d calls and says %v, and %d lanes moved", n, second.relay.Ready(), moved(first, second))
					}
					if a, b := first.status().ConflictingRelays, second.status().ConflictingRelays; a != 1 || b != 1 {
						t.Errorf("the relays count %d and %d conflicts", a, b)
					}
					if strings.Count(log.String(), "the one on first send topic") != 2 || strings.Count(log.String(), "standing by") != 1 {
						t.Errorf("log:\n%s", &log)
					}

					first.stop() // the end of a rolling update
					w.until(defaultLease/2, "a takeover", func() bool { return second.in.Calls("Publish") > 0 })
					rounds := written()
					w.drained(time.Second)
					if w.firsts(keys(20), rounds); second.status().ConflictingRelays > 0 {
						t.Error("the conflict has outlived the other relay")
					}
				})
			})
		}
	}
}

func TestTargets_ReplicasKeepTheOutboxThroughRestarts(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 256} {
		t.Run(fmt.Sprint("active ", n), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				a := w.node(nil, to(shopHandler), active(n))
				time.Sleep(time.Second)
				stray := w.node(nil, to(kafkaTarget), active(n))
				synctest.Wait()
				b := w.node(nil, to(shopHandler), active(n))
				written := w.steady(keys(20), time.Second)
				if time.Sleep(defaultLease); n > 1 {
					w.wantLanes(0, 128, 128)
				}
				a.stop()
				w.until(defaultLease/2, "all lanes at the replica", func() bool { return b.lanes() == 256 })
				b.kill()
				time.Sleep(3 * time.Second)
				c := w.node(nil, to(shopHandler), active(n))
				time.Sleep(3 * defaultLease)
				rounds := written()
				w.drained(time.Second)
				if w.firsts(keys(20), rounds); moved(stray) > 0 || c.lanes() != 256 {
					t.Errorf("the other relay got %d lanes, and the restarted one has %d", moved(stray), c.lanes())
				}
			})
		})
	}
}

func TestTargets_RelaysThatStartTogetherAgreeOnOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		nodes := []*node{w.node(nil, to(shopHandler)), w.node(nil, to(kafkaTarget)), w.node(nil, to(relay.Target{Kind: "nats"}))}
		time.Sleep(defaultLease / 2)
		w.wantLanes(0, 256)
		owner := slices.IndexFunc(nodes, func(n *node) bool { return n.lanes() > 0 })
		nodes[owner].stop()
		nodes = slices.Delete(nodes, owner, owner+1)
		time.Sleep(2 * defaultLease)
		before := moved(nodes...)
		if time.Sleep(time.Minute); moved(nodes...) != before {
			t.Errorf("%d more lanes moved", moved(nodes...)-before)
		}
		w.wantLanes(0, 256)
	})
}

func TestTargets_ARouteMovesByReloadingOneRelayAfterTheOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var nodes []*node
		var configs [2]relay.Config
		for i := range configs {
			nodes = append(nodes, w.node(nil, to(shopHandler), func(c *relay.Config) { configs[i] = *c }))
		}
		written := w.steady(keys(20), time.Second)
		w.wantLanes(defaultLease, 128, 128)
		for i, want := range [][]int{{256}, {128, 128}} {
			to(kafkaTarget)(&configs[i])
			released, err := nodes[i].relay.Reload(func() (relay.Config, error) { return configs[i], nil })
			testutil.Must(t, err)
			<-released
			w.wantLanes(2*defaultLease, want...)
		}
		rounds := written()
		w.drained(time.Second)
		if w.firsts(keys(20), rounds); nodes[0].status().ConflictingRelays+nodes[1].status().ConflictingRelays > 0 {
			t.Error("a conflict is left")
		}
	})
}

// A relay with a wrong destination must get events, or its trial would not stop the rollout.
func TestTargets_AnotherDestinationIsOnlyReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		a := w.node(nil, to(kafkaTarget))
		b := w.node(nil, to(kafkaTarget), func(c *relay.Config) { c.Routes[0].Destination = "v2.{topic}" })
		time.Sleep(defaultLease)
		if w.wantLanes(0, 128, 128); a.status().ConflictingRelays != 1 || b.status().ConflictingRelays != 1 {
			t.Error("the conflict is not reported")
		}
	})
}

// With competing claims, a relay delivers although it gets no lane.
func TestTargets_AHandlerDoesNotCompeteWithAnUnknownRelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		handler := w.node(nil, to(shopHandler), claiming(relay.ClaimCompeting))
		time.Sleep(time.Second)
		store := w.db.Connect()
		fence, err := store.Join(t.Context(), relay.Member{Fence: driver.Fence{Instance: "unknown"}, Claim: relay.ClaimCompeting, Protocol: protocol.Number})
		testutil.Must(t, err)
		for second := range 20 {
			_, err = store.Renew(t.Context(), fence, "")
			testutil.Must(t, err)
			if time.Sleep(time.Second); second == 10 {
				w.write("orders", keys(20), 1)
			}
		}
		if n := handler.in.Calls("Publish"); n > 0 {
			t.Errorf("the handler got %d calls beside a relay whose report cannot be read", n)
		}
		testutil.Must(t, store.Leave(t.Context(), fence))
		w.drained(2 * defaultLease)
	})
}

func TestTargets_ADrainTakesOverFromADeadRelay(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		for _, silence := range []time.Duration{0, time.Hour} {
			t.Run(fmt.Sprint(mode, " after ", silence), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t, memory.ServerConfig{})
					dead := w.node(nil, to(shopHandler), claiming(mode))
					time.Sleep(time.Second)
					dead.kill()
					time.Sleep(silence)
					w.write("orders", keys(20), 1)
					report, err := w.relay(to(kafkaTarget), claiming(mode)).Drain(t.Context())
					if testutil.Must(t, err); report.Delivered != 20 {
						t.Errorf("%+v", report)
					}
				})
			})
		}
	}
}

func TestTargets_ADrainSaysWhyItStoodBy(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				w.node(cutOff(switchedOn()), to(shopHandler), claiming(mode))
				w.write("orders", keys(20), 1)
				time.Sleep(defaultLease)
				began := time.Now()
				report, err := w.relay(to(kafkaTarget), claiming(mode)).Drain(t.Context())
				testutil.Must(t, err)
				if report.Delivered > 0 || !strings.Contains(fmt.Sprint(report.Left), "(kafka, and handler shop.handle)") || time.Since(began) > 3*defaultLease {
					t.Errorf("after %v: %+v", time.Since(began), report)
				}
			})
		})
	}
}

func TestTargets_BranchesAreComparedAsAWhole(t *testing.T) {
	t.Parallel()
	branches := func(destination string, names ...string) func(*relay.Config) {
		return func(c *relay.Config) {
			for _, name := range names {
				c.Routes[0].Branches = append(c.Routes[0].Branches, relay.Branch{Name: name, Route: relay.Route{Destination: destination + name}})
			}
		}
	}
	for name, c := range map[string]struct {
		other     func(*relay.Config)
		conflicts int
		lanes     []int
	}{
		"the same in another order": {branches("to-", "b", "a"), 0, []int{128, 128}},
		"other destinations":        {branches("elsewhere-", "a", "b"), 1, []int{128, 128}},
		"a plain route":             {func(*relay.Config) {}, 1, []int{256}},
		"a route that drops":        {func(c *relay.Config) { c.Routes[0].Drop = true }, 1, []int{256}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				first, second := w.node(nil, to(kafkaTarget), branches("to-", "a", "b")), w.node(nil, to(kafkaTarget), c.other)
				time.Sleep(defaultLease)
				if a, b := first.status().ConflictingRelays, second.status().ConflictingRelays; a != c.conflicts || b != c.conflicts {
					t.Errorf("the relays count %d and %d conflicts, want %d", a, b, c.conflicts)
				}
				w.wantLanes(0, c.lanes...)
			})
		})
	}
}
