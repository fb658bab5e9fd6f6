package scenariotest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// confirmPause pauses a target, and returns the warning about its name.
func (w *world) confirmPause(target operate.Target) (warning string) {
	w.t.Helper()
	e, err := w.pauseAndAwait(target)
	if err != nil || !e.Confirmed {
		w.t.Fatalf("%+v, %v", e, err)
	}
	return operate.NameCheck{Outbox: operate.New(w.db.OperatorBackend(), false), Confirmed: true}.Warning(w.t.Context(), target)
}

func TestPause_OfAFormerNameHoldsTheSuccessor(t *testing.T) {
	t.Parallel()
	plain := routed(relay.Route{Destination: "a", Formerly: []string{"a"}})
	for name, change := range map[string][]func(*relay.Config){
		"renamed":   {branched(successor("c", "a"))},
		"plain":     {plain},
		"competing": {plain, func(c *relay.Config) { c.Databases[0].Claim = relay.ClaimCompeting }},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w, target := newWorld(t, memory.ServerConfig{}), operate.TopicTarget("", "a")
				defer w.node(nil, change...).stop()
				time.Sleep(10 * time.Second)
				if warning := w.confirmPause(target); warning != "" {
					t.Error(warning)
				}
				w.put("orders", "k", "1")
				time.Sleep(time.Minute)
				w.wantAt("a")
				w.db.Resume(target.Kind, target.StoredName())
				w.drained(time.Minute)
				w.wantAt("a", "1")
			})
		})
	}
}

func TestPause_WarnsOfADestinationThatNoRelayHas(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{Destination: func(e relay.Event) string { return e.Topic }})
		defer w.node(nil, routed(relay.Route{Topic: "orders", Destination: "shop.orders"}, relay.Route{Topic: "bills.*"}, relay.Route{})).stop()
		w.put("met", "k", "1")
		w.drained(time.Minute)
		for name, known := range map[string]bool{
			"orders": true, "default/orders": true, "bills.eu": true, "met": true,
			"shop.orders": false, "other/orders": false, "ordres": false,
		} {
			if warning := w.confirmPause(operate.Target{Kind: "destination", Name: name}); known != (warning == "") {
				t.Errorf("%s: warning %q", name, warning)
			}
		}
	})
}

func TestResender_ObeysAPause(t *testing.T) {
	t.Parallel()
	for _, target := range []operate.Target{ordersTopic, {Kind: "destination", Name: "default/"}} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(target.Kind, restart), func(t *testing.T) {
				inBubble(t, func(t *testing.T) {
					w, keys := newInboxWorld(t, memory.Config{}), keys(2)
					green, n := w.blue.promoted("green"), w.run(w.blue)
					bill := func(number int) {
						w.db.Insert(relay.Row{Key: relay.Key{Topic: "bills", Key: "bill"}, Payload: fmt.Appendf(nil, "bill %d", number)})
					}
					bill(0)
					w.deliver(keys, 3)
					w.confirmPause(target)
					if restart {
						n.crash()
						w.run(green)
					}
					n.name.Store(green)
					w.run(green, func(c *relay.Config) { c.Active = 1 })
					time.Sleep(10 * time.Second)
					bill(1)
					w.add(keys, 1)
					time.Sleep(3 * time.Minute)
					green.want(keys, 0)
					if target == ordersTopic {
						green.want([]string{"bill"}, 2)
					}
					if gaps := w.gaps(); len(gaps) != 1 || !strings.Contains(gaps[0].Cause, "paused") {
						t.Errorf("gaps during the pause: %+v", gaps)
					}
					w.db.Resume(target.Kind, target.Name)
					w.drained(time.Minute)
					green.want(keys, 4)
					w.until(time.Minute, "the gap ends", func() bool { return len(w.gaps()) == 0 })
				})
			})
		}
	}
}

func TestResender_APauseIsConfirmedAfterTheRepeatsInFlight(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, keys := newInboxWorld(t, memory.Config{}), keys(1)
		green, first := w.blue.promoted("green"), w.run(w.blue)
		w.deliver(keys, 10)
		first.stop()
		r, next := w.assemble(green)
		next.delay = 4 * time.Second
		defer w.start(r)()
		applied := func() (n int) {
			green.with(func() { n = green.next[keys[0]] })
			return n
		}
		w.until(time.Minute, "the repetition begins", func() bool { return applied() > 0 })
		w.confirmPause(ordersTopic)
		confirmedAt := applied()
		time.Sleep(time.Minute)
		if applied() != confirmedAt || confirmedAt == 10 {
			t.Errorf("%d events at the confirmation, and %d later", confirmedAt, applied())
		}
	})
}
