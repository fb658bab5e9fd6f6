package scenariotest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
)

var ordersTopic = operate.TopicTarget("orders", "")

// pauseAndAwait does what "postrider pause" does.
func (w *world) pauseAndAwait(t operate.Target) (operate.Evidence, error) {
	o := operate.New(w.db.OperatorBackend(), false)
	_, err := o.Pause(w.t.Context(), t, operator)
	testutil.Must(w.t, err)
	return operate.Confirmation{Outbox: o, Lease: time.Minute, ReadEvery: 2 * time.Second}.Await(w.t.Context(), t)
}

// oneByOne is a broker that takes a while for each event, so that a batch is still sending long after it began.
type oneByOne struct{ *memory.Broker }

func (b oneByOne) Publish(ctx context.Context, events []relay.Event) (errs []error) {
	for i := range events {
		time.Sleep(20 * time.Millisecond)
		errs = append(errs, b.Broker.Publish(ctx, events[i:i+1])...)
	}
	return errs
}

func TestPause_NothingIsSentOnceItIsConfirmed(t *testing.T) {
	t.Parallel()
	for _, mode := range []struct{ read, claim string }{{relay.ReadPoll, relay.ClaimLanes}, {relay.ReadTail, relay.ClaimLanes}, {relay.ReadPoll, relay.ClaimCompeting}} {
		for _, target := range []operate.Target{ordersTopic, ordersDestination} {
			t.Run(fmt.Sprint(mode, target.Kind), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t, memory.ServerConfig{Destination: func(e relay.Event) string { return e.Destination }})
					for range 2 {
						defer w.node(nil, func(c *relay.Config) {
							d := &c.Databases[0]
							d.Store, d.Read, d.Claim, d.Batch = w.db.Connect(), mode.read, mode.claim, 50
							c.Brokers["default"] = oneByOne{w.broker.Connect()}
						}).stop()
					}
					time.Sleep(10 * time.Second)
					for i := range 1000 {
						w.put("orders", fmt.Sprint(i%10), fmt.Sprint(i))
					}
					for range 2 { // the confirmation of the first pause is none of the second
						before := len(w.accepted())
						w.until(time.Minute, "events flow", func() bool { return len(w.accepted()) > before })
						e, err := w.pauseAndAwait(target)
						sent := len(w.accepted())
						if time.Sleep(10 * time.Second); err != nil || !e.Confirmed || len(w.accepted()) != sent || sent == 1000 {
							t.Fatalf("%d events were sent before the confirmation and %d after it: %v, %v", sent, len(w.accepted())-sent, e, err)
						}
						_, err = operate.New(w.db.OperatorBackend(), false).Resume(t.Context(), target, operator)
						testutil.Must(t, err)
					}
				})
			})
		}
	}
}

func TestPause_FailsWithoutTheRelaysConfirmation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.node(nil)
		time.Sleep(time.Second)
		n.in.Use(fault.Script{{Method: "Fetch", Fault: fault.Fault{Err: errDown}}}.Plan())
		began := time.Now()
		if _, err := w.pauseAndAwait(ordersTopic); err == nil || !strings.Contains(err.Error(), "no confirmation within 22s from relay ") || time.Since(began) > 23*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
		n.in.Use(fault.Script{}.Plan())
		if _, err := w.pauseAndAwait(ordersTopic); err != nil {
			t.Errorf("the next try: %v", err)
		}
		n.stop()
	})
}

func TestPause_WaitsForABatchWithinItsTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = 30 * time.Second
		w := newWorld(t, memory.ServerConfig{})
		w.put("orders", "k", "slow")
		slow := fault.Script{{Method: "Publish", Fault: fault.Fault{Before: timeout - time.Second}}}
		n := w.node(slow.Plan(), func(c *relay.Config) { c.PublishTimeout = timeout })
		time.Sleep(time.Second)
		o := operate.New(w.db.OperatorBackend(), false)
		_, err := o.Pause(t.Context(), ordersTopic, operator)
		testutil.Must(t, err)
		if _, err := (operate.Confirmation{Outbox: o, PublishTimeout: timeout}).Await(t.Context(), ordersTopic); err != nil || !w.has("slow") {
			t.Errorf("accepted %v: %v", w.accepted(), err)
		}
		n.stop()
	})
}

func TestPause_WaitsOutTheLeaseOfAKilledRelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.node(nil, func(c *relay.Config) { c.Lease = 10 * time.Second })
		time.Sleep(time.Second)
		n.kill()
		began := time.Now()
		if _, err := w.pauseAndAwait(ordersTopic); err != nil || time.Since(began) < 8*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}

func TestPause_HoldsWhenAnExpiredLeaseIsRenewed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		for i := range 100 {
			w.put("orders", fmt.Sprint(i), fmt.Sprint(i))
		}
		n := w.node(nil, func(c *relay.Config) { c.Lease, c.MaxRate = 4*time.Second, 10 })
		time.Sleep(time.Second)
		n.in.Use(fault.Script{{Method: "Renew", Fault: fault.Fault{Err: errDown}}}.Plan())
		time.Sleep(2500 * time.Millisecond) // it stops reading and sending with rows in its buffer
		_, err := w.pauseAndAwait(ordersTopic)
		testutil.Must(t, err)
		sent := len(w.accepted())
		n.in.Use(func(c fault.Call) (f fault.Fault) {
			if c.Method == "Fetch" {
				f.Before = time.Second
			}
			return f
		})
		if time.Sleep(10 * time.Second); len(w.accepted()) != sent || sent == 100 {
			t.Errorf("%d events were sent before the confirmation and %d after it", sent, len(w.accepted())-sent)
		}
		_, err = operate.New(w.db.OperatorBackend(), false).Resume(t.Context(), ordersTopic, operator)
		testutil.Must(t, err)
		w.drained(time.Minute)
		n.stop()
	})
}

// slowClaims makes each competing claim wait for the database before it gets its rows.
func slowClaims(wait time.Duration) fault.Plan {
	return func(c fault.Call) (f fault.Fault) {
		if c.Method == "Compete" {
			f.Before = wait
		}
		return f
	}
}

func TestPause_HoldsWhenAClaimOutlastsItsLease(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.node(nil, func(c *relay.Config) {
			c.Lease, c.PublishTimeout, c.Databases[0].Claim = 4*time.Second, time.Second, relay.ClaimCompeting
		})
		defer n.stop()
		time.Sleep(time.Second)
		n.in.Use(slowClaims(15 * time.Second))
		time.Sleep(3 * time.Second)
		w.put("orders", "k", "paused")
		_, err := w.pauseAndAwait(ordersTopic)
		if time.Sleep(time.Minute); err != nil || w.has("paused") {
			t.Errorf("accepted %v after the pause: %v", w.accepted(), err)
		}
		_, err = operate.New(w.db.OperatorBackend(), false).Resume(t.Context(), ordersTopic, operator)
		testutil.Must(t, err)
		w.drained(2 * time.Minute) // although every claim is that slow
	})
}

func TestPause_IsNotConfirmedByARelayThatAnnouncesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		began, store := time.Now(), w.db.Connect()
		if e, err := w.pauseAndAwait(ordersDestination); err != nil || e.Confirmed || !e.NoRelay || time.Since(began) > 0 {
			t.Errorf("without a relay, after %v: %v, %v", time.Since(began), e, err)
		}
		fence, err := store.Join(t.Context(), relay.Member{Fence: driver.Fence{Instance: "old"}, Host: "h", Claim: relay.ClaimLanes})
		testutil.Must(t, err)
		_, err = store.Renew(t.Context(), fence, "")
		testutil.Must(t, err)
		_, err = store.Claim(t.Context(), fence, storeapi.AllLanes)
		testutil.Must(t, err)
		e, err := w.pauseAndAwait(ordersTopic)
		if e.Confirmed || err == nil || !strings.Contains(err.Error(), `relay old on "h"`) {
			t.Errorf("%v, %v", e, err)
		}
	})
}

func TestPause_KnowsATopicFromTheRoutesOfARelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		defer w.node(nil, func(c *relay.Config) { c.Routes[0].Topic = "orders" }).stop()
		time.Sleep(time.Second)
		check := operate.NameCheck{Outbox: operate.New(w.db.OperatorBackend(), false)}
		if right, wrong := check.Warning(t.Context(), ordersTopic), check.Warning(t.Context(), operate.TopicTarget("ordres", "")); right != "" || wrong == "" {
			t.Errorf("warnings: %q for the route's topic, %q for another", right, wrong)
		}
	})
}

func TestPause_NamesAnInboxByItsBrokerAndASlash(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, keys := newInboxWorld(t, memory.Config{}), keys(2)
		w.run(w.blue)
		w.deliver(keys, 1)
		e, err := w.pauseAndAwait(operate.Target{Kind: "destination", Name: "default/"})
		if w.add(keys, 1); err != nil || !e.Confirmed {
			t.Errorf("%+v, %v", e, err)
		}
		time.Sleep(time.Minute)
		w.blue.want(keys, 1)
	})
}
