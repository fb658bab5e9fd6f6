package scenariotest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// gauges are a database's size, and how often it was asked for that and for its counts.
type gauges struct {
	bytes, measured, reported atomic.Int64
	hangs                     bool
}

// gauged is a connection to that database.
type gauged struct {
	*memory.Store
	*gauges
}

func (g gauged) DiskBytes(context.Context) (int64, error) {
	g.measured.Add(1)
	return g.gauges.bytes.Load(), nil
}

func (g gauged) Report(ctx context.Context) (relay.Report, error) {
	g.reported.Add(1)
	if g.hangs {
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return relay.Report{}, ctx.Err()
	}
	return g.Store.Report(ctx)
}

func TestS25_OneOfTenRelaysCountsTheTables(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, g := newWorld(t, memory.ServerConfig{}), new(gauges)
		var relays []*relay.Relay
		for range 10 {
			r := w.relay(func(c *relay.Config) {
				c.Databases[0].Store, c.Databases[0].DiskBudget = gauged{w.db.Connect(), g}, 1000
			})
			w.start(r)
			relays = append(relays, r)
		}
		time.Sleep(90 * time.Second)
		g.measured.Store(0)
		time.Sleep(59 * time.Second)
		for _, r := range relays {
			r.Status(t.Context())
		}
		if g.reported.Load() != 1 || g.measured.Load() > 1 {
			t.Errorf("%d reports for one scrape of each relay, %d measurements in a minute", g.reported.Load(), g.measured.Load())
		}
	})
}

func TestStatus_ADatabaseThatHangsHidesNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		r := w.relay(func(c *relay.Config) {
			c.Databases = []relay.Database{
				{Name: "hangs", Store: gauged{memory.New(memory.Config{Name: "hangs"}), &gauges{hangs: true}}},
				{Name: "db", Store: gauged{w.db.Connect(), new(gauges)}},
			}
		})
		w.start(r)
		time.Sleep(30 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if d := r.Status(ctx).Databases; d[0].Error == "" || d[1].Error != "" || d[1].Report == nil {
			t.Errorf("errors %q and %q, report %v", d[0].Error, d[1].Error, d[1].Report)
		}
	})
}

func TestDiskBudget_WarnsOnceAndStopsNothing(t *testing.T) {
	t.Parallel()
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		synctest.Test(t, func(t *testing.T) {
			w, g := newWorld(t, memory.ServerConfig{}), new(gauges)
			var log strings.Builder
			r := w.relay(func(c *relay.Config) {
				c.Databases[0] = relay.Database{Name: "db", Store: gauged{w.db.Connect(), g}, Claim: claim, DiskBudget: 1000}
				c.Logger = slog.New(slog.NewTextHandler(&log, nil))
			})
			stop := w.start(r)
			for i, size := range []int64{1000, 1001, 5000, 900} {
				g.bytes.Store(size)
				w.put("orders", "", "x")
				time.Sleep(90 * time.Second)
				d := r.Status(t.Context()).Databases[0]
				if sent := int64(i + 1); d.DiskBytes != size || d.DiskBudgetBytes != 1000 || d.Counts.Delivered != sent || d.Counts.Attempts != sent {
					t.Errorf("%s, at %d bytes: %d of %d, %+v", claim, size, d.DiskBytes, d.DiskBudgetBytes, d.Counts)
				}
			}
			stop()
			if strings.Count(log.String(), "over the disk budget") != 1 || strings.Count(log.String(), "within the disk budget again") != 1 {
				t.Errorf("%s:\n%s", claim, &log)
			}
		})
	}
}

func TestDiskBudget_NeedsAStoreThatMeasures(t *testing.T) {
	t.Parallel()
	_, err := relay.New(relay.Config{Databases: []relay.Database{{Name: "db", Store: memory.New(memory.Config{}), DiskBudget: 1}}})
	if err == nil || !strings.Contains(err.Error(), "disk_budget") {
		t.Errorf("got %v", err)
	}
}

// The owner of lane 0 reports on the table; a relay with other lanes that sends
// nothing has to be seen by itself.
func TestEachRelayKnowsThatItsOwnLanesStandStill(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var hang atomic.Bool
		good := w.node(nil)
		bad := w.node(func(c fault.Call) fault.Fault { return fault.Fault{Hang: c.Method == "Publish" && hang.Load()} })
		time.Sleep(time.Minute)
		w.write("orders", keys(50), 1)
		time.Sleep(time.Second)
		for _, n := range []*node{good, bad} {
			if d := n.status(); d.Lanes != 128 || !d.DueSince.IsZero() {
				t.Errorf("%d lanes, due since %v", d.Lanes, d.DueSince)
			}
		}
		hang.Store(true)
		w.write("orders", keys(50), 1)
		time.Sleep(4 * time.Second)
		if d := good.status(); !d.DueSince.IsZero() {
			t.Errorf("due since %v where all is sent", d.DueSince)
		}
		if d := bad.status(); time.Since(d.DueSince) < 3*time.Second || time.Since(d.DueSince) > 5*time.Second {
			t.Errorf("due since %v where nothing is", d.DueSince)
		}
		time.Sleep(2 * time.Second) // its calls time out, and the destination pauses
		if d := bad.status(); time.Since(d.DueSince) < 5*time.Second {
			t.Errorf("due since %v during a pause", d.DueSince)
		}
		hang.Store(false)
		w.drained(time.Minute)
		time.Sleep(2 * time.Second)
		if d := bad.status(); !d.DueSince.IsZero() {
			t.Errorf("due since %v after everything was sent", d.DueSince)
		}
		good.stop()
		bad.stop()
	})
}

func TestOutage_IsInTheLeaseUntilItsEventsAreCancelled(t *testing.T) {
	for _, claim := range []string{"", relay.ClaimCompeting} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{
				Destination: func(e relay.Event) string { return e.Destination },
				Verdict:     func(relay.Event) error { return relay.Unavailable(errDown) },
			})
			rows := []relay.Row{w.put("fixed", "k", "1"), w.put("varied", "ann", "2"), w.put("typo", "k", "3")}
			r := w.relay(func(c *relay.Config) {
				c.Databases[0].Claim, c.Routes = claim, []relay.Route{{Topic: "fixed"}, {Topic: "varied", Destination: "{key}"}}
			})
			defer w.start(r)()
			time.Sleep(5 * time.Second)
			report := fmt.Sprintf("%+v", w.report())
			for _, want := range []string{errDown.Error(), "Topics:[fixed]", "varied:[" + naming.HashKey("ann"), "NoRoute:[typo]"} {
				if !strings.Contains(report, want) || strings.Contains(report, "ann") {
					t.Errorf("claim %q: want %q and no plain key in %s", claim, want, report)
				}
			}
			for _, row := range rows {
				w.cancel(row)
			}
			time.Sleep(3 * time.Minute)
			if s := r.Status(t.Context()).Databases[0]; len(s.Destinations)+len(s.NoRoute) > 0 {
				t.Errorf("claim %q: without events, %v are down and %v have no route", claim, s.Destinations, s.NoRoute)
			}
		})
	}
}

func TestOutage_EachChangeOfItsCauseIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var status, port atomic.Int64
		status.Store(503)
		w := newWorld(t, memory.ServerConfig{Verdict: func(relay.Event) error {
			return relay.Unavailable(fmt.Errorf("from 127.0.0.1:%d: status %d: no", 40000+port.Add(1), status.Load()))
		}})
		w.put("t", "k", "x")
		var log bytes.Buffer
		stop := w.start(w.relay(func(c *relay.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) }))
		for _, code := range []int64{503, 401, 503} {
			status.Store(code)
			time.Sleep(time.Minute)
		}
		stop()
		for text, want := range map[string]int{"destination unavailable": 1, "cause of the outage changed": 2, "status 401": 1} {
			if got := strings.Count(log.String(), text); got != want {
				t.Errorf("%q is logged %d times, want %d:\n%s", text, got, want, &log)
			}
		}
	})
}

// That a fetch works says nothing of a settle that lacks a right: one line for
// each trouble, and one when all of them are over.
func TestEachDatabaseTroubleIsSaidOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var log bytes.Buffer
		var down, denied atomic.Bool
		denied.Store(true)
		n := w.node(func(c fault.Call) fault.Fault {
			switch {
			case down.Load():
				return fault.Fault{Err: errDown}
			case c.Method == "Settle" && denied.Load():
				return fault.Fault{Err: errclass.Trouble(errors.New("permission denied"), "database: missing right")}
			}
			return fault.Fault{}
		}, func(c *relay.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		time.Sleep(time.Second)
		down.Store(true)
		time.Sleep(3 * time.Second)
		down.Store(false)
		time.Sleep(5 * time.Second)
		w.put("orders", "k", "k 0")
		time.Sleep(time.Minute)
		if d := n.status(); d.Error != "permission denied" {
			t.Errorf("status: %q", d.Error)
		}
		denied.Store(false)
		w.drained(time.Minute)
		time.Sleep(time.Second)
		if d := n.status(); d.Error != "" {
			t.Errorf("status: %q", d.Error)
		}
		n.stop()
		for line, want := range map[string]int{"database unreachable": 1, "database: missing right": 1, "database reachable": 2} {
			if n := strings.Count(log.String(), line); n != want {
				t.Errorf("%d times %q in\n%s", n, line, &log)
			}
		}
	})
}

func TestATroubleOfHousekeepingIsNotEndedByOtherMaintenance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var log bytes.Buffer
		missing := fault.Fault{Err: errclass.Trouble(errors.New("not found"), "database: missing collection")}
		n := w.node(fault.Script{{Method: "Keep", Fault: missing}}.Plan(), func(c *relay.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		for range 10 {
			w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: "k"}, Available: time.Now().Add(time.Second)})
			time.Sleep(5 * time.Second)
		}
		n.stop()
		if text := log.String(); n.in.Calls("Promote") == 0 || strings.Count(text, "missing collection") != 1 || strings.Contains(text, "database reachable") {
			t.Errorf("%d promotions, and the log:\n%s", n.in.Calls("Promote"), text)
		}
	})
}

// Housekeeping moves away with a lane: nothing here would tell that it works again.
func TestATroubleDoesNotOutliveTheWorkThatMetIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		first := w.node(func(c fault.Call) fault.Fault {
			if c.Method == "Keep" {
				return fault.Fault{Err: errclass.Trouble(errors.New("denied"), "database: missing right")}
			}
			return fault.Fault{}
		})
		time.Sleep(time.Minute)
		if d := first.status(); d.Error != "denied" {
			t.Errorf("status: %q", d.Error)
		}
		second := w.node(nil)
		time.Sleep(time.Minute)
		if a, b := first.status(), second.status(); a.Lanes != 128 || b.Lanes != 128 || a.Error != "" {
			t.Errorf("%d and %d lanes, status: %q", a.Lanes, b.Lanes, a.Error)
		}
		second.stop()
		first.stop()
	})
}

// A wrong URL or password is found out by the deploy that brought it, and not by
// the first event.
func TestABrokerThatIsNotReachedIsSaidAtTheStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		wrong := relay.Hint(errors.New("authorization violation"), "check the password")
		var log bytes.Buffer
		n := w.node(func(c fault.Call) fault.Fault {
			if c.Method == "Check" && c.Number <= 3 {
				return fault.Fault{Err: wrong}
			}
			return fault.Fault{}
		}, func(c *relay.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		time.Sleep(100 * time.Millisecond)
		want := relay.BrokerStatus{Name: "default", Error: "authorization violation", Hint: "check the password"}
		if got := n.relay.Status(t.Context()).Brokers; len(got) != 1 || got[0] != want {
			t.Errorf("%+v, want %+v", got, want)
		}
		w.put("orders", "k", "k 0") // nothing waits for the broker's answer
		w.drained(time.Second)
		time.Sleep(time.Minute)
		if got := n.relay.Brokers(); !got[0].Reached || got[0].Error != "" {
			t.Errorf("%+v", got)
		}
		n.stop()
		for _, line := range []string{"broker not reached", "broker reached", "broker finding"} {
			if strings.Count(log.String(), line) != 1 {
				t.Errorf("not once %q in\n%s", line, &log)
			}
		}
	})
}

type panicking struct{ relay.Broker }

func (panicking) Check(context.Context) ([]relay.Finding, error) { panic("a nil map") }

func TestAPanicInACheckIsABrokerThatIsNotReached(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n := w.node(nil, func(c *relay.Config) { c.Brokers["default"] = panicking{c.Brokers["default"]} })
		w.put("orders", "k", "k 0")
		w.drained(time.Minute)
		if got := n.relay.Brokers(); got[0].Reached || !strings.Contains(got[0].Error, "panic") {
			t.Errorf("%+v, want the panic", got)
		}
		n.stop()
	})
}
