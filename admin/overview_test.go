package admin_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
)

func TestOverview_NoTroubleLooksLikeCalm(t *testing.T) {
	t.Parallel()
	type status = relay.DatabaseStatus
	empty := &relay.Report{}
	aged := func(seconds float64) *relay.Report {
		return &relay.Report{PendingEvents: 10000, OldestPendingSeconds: seconds, Topics: []relay.TopicReport{{Topic: "t"}}}
	}
	for _, c := range []struct {
		want string
		status
	}{
		{"", status{Report: aged(59)}},
		{"late", status{Report: aged(60)}},
		{"late", status{Report: aged(1e10)}},
		{"unknown", status{}},
		{"down", status{Error: "refused"}},
		{"down late", status{Report: aged(99), Destinations: []relay.DestinationStatus{{Name: "t"}}}},
		{"down note", status{Report: empty, SchemaTroubles: []relay.SchemaTrouble{{Served: true}, {}}}},
		{"stuck paused", status{Report: empty, NoRoute: []string{"t"}, Paused: []string{"topic u"}}},
		{"stuck dead", status{Report: &relay.Report{BlockedKeys: 1, HeldEvents: 1, DeadEvents: 1}}},
		{"stuck stuck", status{Report: &relay.Report{LeftOutEvents: 3, LeftOut: []driver.LeftOut{{Events: 1}, {Events: 2}}}}},
		{"", status{Report: empty, Capture: &relay.CaptureStatus{}}},
		{"loss unknown", status{Report: empty, Capture: &relay.CaptureStatus{Losses: []relay.Finding{{Problem: "no trigger"}}, Unchecked: "hidden"}}},
		{"note", status{Report: &relay.Report{HeldEvents: 1}}},
		{"note note note", status{Report: empty, DiskBytes: 2, DiskBudgetBytes: 1, Housekeeping: []string{"lock"}, Counts: relay.Counts{HistoryLost: 1}}},
	} {
		f := &fake{}
		f.set(c.status)
		(&world{t: t, page: admin.Handler(f, admin.Config{})}).get("status").has("concerns.*.kind", c.want)
	}
	f := &fake{alive: errors.New("hangs"), status: relay.Status{Brokers: []relay.BrokerStatus{{Error: "refused"}}}}
	(&world{t: t, page: admin.Handler(f, admin.Config{})}).get("status").has("concerns.*.cause", "refused hangs")
}

func TestOverview_TheDiskBudgetIsWordedForEveryDatabase(t *testing.T) {
	t.Parallel()
	f := &fake{}
	f.set(relay.DatabaseStatus{Report: &relay.Report{}, DiskBytes: 2, DiskBudgetBytes: 1})
	(&world{t: t, page: admin.Handler(f, admin.Config{})}).get("status").has("concerns.*.text", "The outbox is over its disk budget of 1 B")
}

func TestOverview_OneOutageIsOneConcern(t *testing.T) {
	t.Parallel()
	down := []relay.DestinationStatus{{Broker: "bus", Name: "orders", Cause: "refused"}, {Broker: "bus", Name: "bills", Cause: "refused"}}
	f := &fake{status: relay.Status{
		Brokers:   []relay.BrokerStatus{{Name: "bus", Error: "refused"}},
		Databases: []relay.DatabaseStatus{{Name: "a", Report: &relay.Report{}, Destinations: down}, {Name: "b", Report: &relay.Report{}, Destinations: down}},
	}}
	(&world{t: t, page: admin.Handler(f, admin.Config{})}).get("status").has("verdict concerns.*.cause", "Delivery is interrupted refused")
}

func TestOverview_AStandbyHasTheCountsToo(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "sqlite")
	w.serve(admin.Config{})
	w.trouble()
	w.newRelay()
	w.runRelay()
	w.serve(admin.Config{})
	w.await("status", "concerns.*.kind databases.0.relays.*.lanes", "stuck dead 1 0")
}

func TestOverview_MarksASilentRelayOnlyIfItKnowsTheLease(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "sqlite")
	w.exec("INSERT INTO outbox_relay (instance, epoch, beat, host, version, started_at) VALUES ('killed', 1, 0, 'h', 'v', 0)")
	for lease, want := range map[time.Duration]string{0: "killed false", time.Hour: "killed true"} {
		w.outbox.Lease = lease
		stop := w.serve(admin.Config{})
		w.await("status", "databases.0.relays.0.instance databases.0.relays.0.silent", want)
		stop()
	}
}

func TestOverview_ChartsKeepSixHoursAndTheirPeaks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{}
		w := &world{t: t, page: admin.Handler(f, admin.Config{})}
		w.background(w.page.Run)
		after := func(d time.Duration, report *relay.Report) string {
			f.set(relay.DatabaseStatus{Report: report})
			time.Sleep(d)
			return w.get("status").at("databases.0.history.*.pending_events")
		}
		after(5*time.Second, &relay.Report{PendingEvents: 77})
		after(5*time.Second, &relay.Report{PendingEvents: 1})
		if got := after(time.Hour, nil); got != "77 1" {
			t.Errorf("an outage left samples: %s", got)
		}
		if got := after(2*time.Minute, &relay.Report{}); got != "77 0 0 0" {
			t.Errorf("samples: %s", got)
		}
		if got := after(6*time.Hour, &relay.Report{}); strings.Contains(got, "77") || len(strings.Fields(got)) != 362 { // each minute, and the two looks
			t.Errorf("%d samples after six hours: %s", len(strings.Fields(got)), got)
		}
	})
}

// The plan of the store's report is under test in the store. Beyond that the first view
// must not so much as touch a table of events.
func TestOverview_ReadsEventsByTheStoresReportAlone(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "postgres")
	w.exec("DROP TABLE outbox, outbox_delivered, outbox_dead CASCADE")
	f := &fake{}
	f.set(relay.DatabaseStatus{Name: "shop", Report: &relay.Report{PendingEvents: 1, BlockedKeys: 1, DeadEvents: 1}})
	w.page = admin.Handler(f, admin.Config{Outboxes: []admin.Outbox{w.outbox}})
	w.await("status", "databases.0.error concerns.0.text", "<nil> No relay serves this outbox")
}

// BenchmarkFirstView times its three requests beside 100,000 pending events, of which
// 1,000 are held, and 1,000 dead letters. The history is locked: they would hang if they
// read it, so its size cannot matter.
func BenchmarkFirstView(b *testing.B) {
	w := newWorld(b, "postgres")
	w.buryMany(1001)
	w.exec(`INSERT INTO outbox (topic, key, payload) SELECT 't' || n % 10, 'k' || n % 10000, repeat('x', 300)::bytea FROM generate_series(1, 100000) n;
		UPDATE outbox SET held = CASE WHEN id <= 10000 THEN 'blocked' ELSE 'behind' END WHERE id % 100 = 0; ANALYZE`)
	ok(w.outbox.Database.Store.Open(b.Context()))(w)
	tx := ok(w.owner.BeginTx(context.WithoutCancel(b.Context()), nil))(w)
	defer tx.Rollback()
	ok(tx.Exec("LOCK outbox_delivered"))(w)
	w.serve(admin.Config{})
	for _, c := range [][2]string{{"status", "databases.0.counted"}, {"held", "more"}, {"causes", "more"}} {
		b.Run(c[0], func(b *testing.B) {
			for b.Loop() {
				reply{w.get(c[0]).ResponseRecorder, b}.has(c[1], "true")
			}
		})
	}
}
