package webhook

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

func (w *world) expectUnserved(when string, want bool) {
	w.t.Helper()
	time.Sleep(2 * time.Minute)
	d := w.relay.Status(w.t.Context()).Databases[0]
	unserved := slices.ContainsFunc(d.Destinations, func(x relay.DestinationStatus) bool { return x.Unserved })
	if unserved != want || len(d.Destinations) == 0 || !d.Report.Topics[0].Customers {
		w.t.Fatalf("%s: %+v, %+v", when, d.Destinations, d.Report)
	}
}

func TestCustomers_TheirFailuresAreToldFromTheRelays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var offline atomic.Bool
		route := threeDays
		route.MaxAttempts = 1
		w, stop := start(t, forCustomers, route, func(r *request) int {
			if offline.Load() || strings.Contains(r.url, "dead") {
				return -1
			}
			return 200
		})
		writeAll := func(kind string, customers int) {
			for n := range customers {
				w.writeTo(fmt.Sprint(kind, n), 1)
			}
		}
		writeAll("dead", 2*mostSuspects)
		writeAll("healthy", 4)
		w.expectUnserved("on a quiet night", false)
		stop()
		w.relay, stop = w.join(forCustomers, route)
		w.expectUnserved("after a restart", false)
		offline.Store(true)
		writeAll("healthy", 4)
		w.expectUnserved("without a network", true)
		offline.Store(false)
		w.expectUnserved("after the recovery", false)
		if delivered, dead := len(w.db.Delivered()), len(w.db.Dead()); delivered != 8 || dead > 0 {
			t.Errorf("%d deliveries and %d dead letters", delivered, dead)
		}
		stop()
		withoutSecrets := forCustomers
		withoutSecrets.SecretDir = t.TempDir()
		w.relay, _ = w.join(withoutSecrets, route)
		w.expectUnserved("without secrets", true)
	})
}

func TestCustomers_DoNotAllBeginToRefuseTogether(t *testing.T) {
	t.Parallel()
	for name, status := range map[string]int{"an answer": 401, "a cut connection": -2, "silence": 0} {
		t.Run(name, func(t *testing.T) { checkRefusals(t, status) })
	}
}

func checkRefusals(t *testing.T, status int) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w, _ := start(t, forCustomers, threeDays, func(r *request) int {
			return map[string]int{"dead": -1, "good": 200, "deny": status}[string(r.body[:4])]
		})
		w.writeTo("dead", 1)
		w.writeTo("deny", 50)
		w.expectUnserved("while one customer refuses", false)
		for _, areNew := range []bool{true, false} {
			for n := range 5 {
				w.writeTo(fmt.Sprint("deny", n), 1)
			}
			w.expectUnserved("while several refuse", areNew)
			w.writeTo("good", 1)
			w.expectUnserved("after a delivery", false)
		}
	})
}

func TestNetwork_TheOwnURLDecidesForFewCustomers(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for _, c := range []struct {
		checked    string
		sent, want bool
	}{{"own", true, false}, {"own", false, true}, {"customer", false, false}} {
		n := newNetwork()
		n.checked(c.checked, c.sent)
		n.answered("busy", true, now.Add(-time.Second))
		if got := n.failed("customer", now.Add(-time.Hour), now); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestNetwork_AKeptConnectionHidesNoBrokenNameServer(t *testing.T) {
	t.Parallel()
	now := time.Now()
	n := newNetwork()
	n.answered("busy", false, now)
	n.failed("customer", now, now.Add(time.Second))
	n.answered("busy", true, now.Add(2*time.Second))
	n.checked("own", false)
	if !n.failed("customer", now, now.Add(3*time.Second)) {
		t.Error("the customer is blamed, although no new connection has been made")
	}
	n.answered("other", false, now.Add(4*time.Second))
	if n.failed("customer", now, now.Add(5*time.Second)) {
		t.Error("the network is blamed, although a new connection has been made")
	}
}

func TestCustomers_AStandbyDoesNotTakeTheirBacklogForItsOwnFailure(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, status := range map[string]int{"no connection": -1, "a cut connection": -2, "silence": 0, "an answer": 503} {
		t.Run(name, func(t *testing.T) { checkTakeover(t, status) })
	}
}

func checkTakeover(t *testing.T, status int) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w, stop := start(t, forCustomers, threeDays, func(r *request) int {
			return map[string]int{"dead": status, "good": 200}[string(r.body[:4])]
		})
		time.Sleep(time.Second)
		standby, _ := w.join(forCustomers, threeDays, func(c *relay.Config) { c.Active = 1 })
		for n := range mostSuspects {
			w.writeTo(fmt.Sprint("dead", n), 100)
			time.Sleep(time.Second)
			w.writeTo("good", 1)
			time.Sleep(time.Second)
		}
		time.Sleep(2 * time.Minute)
		stop()
		for range 10 {
			time.Sleep(30 * time.Second)
			for _, d := range standby.Status(t.Context()).Databases[0].Destinations {
				if d.Unserved {
					t.Fatalf("%+v", d)
				}
			}
		}
		if n := standby.Status(t.Context()).Databases[0].Counts.Failed; n < mostSuspects {
			t.Errorf("the standby has met %d failures", n)
		}
	})
}

func TestCustomers_OneAtTheBrokersOwnURLPagesNobody(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		route := threeDays
		route.Destination = ""
		w, _ := start(t, Config{URL: hook, Customers: true}, route, func(*request) int { return 503 })
		for range 50 {
			w.writeTo("only", 1)
			time.Sleep(time.Second)
		}
		d := w.relay.Status(t.Context()).Databases[0]
		if slices.ContainsFunc(d.Destinations, func(x relay.DestinationStatus) bool { return x.Unserved }) || d.Counts.Failed < 50 {
			t.Errorf("after %d failures: %+v", d.Counts.Failed, d.Destinations)
		}
	})
}

func TestCustomers_TheirLastFailureBlocksNoKeyUnlessTheRouteSaysSo(t *testing.T) {
	t.Parallel()
	for policy, wantDead := range map[string]int{"": 1, relay.OnFailureBlock: 0} {
		synctest.Test(t, func(t *testing.T) {
			route := relay.Route{Destination: threeDays.Destination, MaxAttempts: 2, OnFailure: policy}
			w, _ := start(t, forCustomers, route, func(*request) int { return 503 })
			w.writeTo("busy", 1)
			time.Sleep(time.Minute)
			if dead, held := w.db.Dead(), w.db.Held(); len(dead) != wantDead || len(held) != 1-wantDead {
				t.Errorf("with the policy %q: dead %+v, held %+v", policy, dead, held)
			}
		})
	}
}

func TestCustomers_OnlyAnEventWithoutAURLCountsAsUnsendable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		route := threeDays
		route.MaxAttempts = 1
		w, _ := start(t, forCustomers, route, func(r *request) int {
			return map[string]int{"good": 200, "deny": 401}[string(r.body[:4])]
		})
		w.writeTo("good", 1)
		time.Sleep(time.Second)
		w.writeTo("deny", 2)
		w.write("webhooks", 1, 1, nil)
		w.drained(time.Minute)
		if n := w.relay.Status(t.Context()).Databases[0].Counts; n.Dead != 3 || n.Unsendable != 1 {
			t.Errorf("%+v", n)
		}
	})
}
