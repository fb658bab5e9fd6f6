package admin_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/adopted"
	"github.com/postrider/postrider/store/sqlite"
)

// deliverMany adds n rows to the history, one for each interval before now.
func (w *world) deliverMany(topic string, n int, interval, latency time.Duration) {
	var base int
	ok(0, w.owner.QueryRow("SELECT coalesce(max(id), 1000000) FROM outbox_delivered").Scan(&base))(w)
	before := func(extra time.Duration) string {
		return fmt.Sprintf(map[outbox.Dialect]string{
			outbox.Postgres: "now() - (n * %d + %d) * interval '1 microsecond'",
			outbox.MySQL:    "UTC_TIMESTAMP(6) - INTERVAL (n * %d + %d) MICROSECOND",
			outbox.SQLite:   "CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) - (n * %d + %d) / 1000",
		}[w.outbox.Dialect], interval.Microseconds(), extra.Microseconds())
	}
	var slotColumn, slot, id, numbers string
	switch w.outbox.Dialect {
	case outbox.Postgres:
		slotColumn, slot = "slot, ", "floor(extract(epoch FROM "+before(0)+") / 14400)::int % 8, " // a slot is a sixth of 24 hours
		id, numbers = "gen_random_uuid()", "generate_series(1, %d::bigint) n"
	case outbox.MySQL:
		id, numbers = "uuid()", "(SELECT seq AS n FROM seq_1_to_%d) numbers"
	default:
		id = fmt.Sprintf("printf('00000000-0000-7000-8000-%%012x', %d + n)", base)
		numbers = "(WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < %d) SELECT n FROM numbers)"
	}
	w.exec(fmt.Sprintf(`INSERT INTO outbox_delivered (%sdelivered_at, id, event_id, generation, topic, key, type, payload, content_type, created_at, queued_at, attempts)
		SELECT %s%s, %d + n, %s, 0, '%s', 'k', 'seeded', '{}', 'application/json', %s, %[7]s, 0 FROM %s`,
		slotColumn, slot, before(0), base, id, topic, before(latency), fmt.Sprintf(numbers, n)))
}

func TestTraffic_ComesFromTheHistory(t *testing.T) {
	eachWorld(t, func(_ *testing.T, w *world) {
		w.serve(admin.Config{MaxLabelValues: 2})
		w.deliverMany("orders", 600, time.Second, 8*time.Millisecond)
		w.deliverMany("bills", 5, 1000*time.Second, 3*time.Second) // two are older than an hour
		w.deliverMany("mails", 1, time.Second, 0)
		w.runRelay()
		if w.table == "theirs" {
			w.write("stock", "k", "counted")
			w.await("status", "databases.0.relay_deliveries.*.topic databases.0.relay_deliveries.*.delivered_events", "stock 1")
			w.get("traffic").has("history points", "adopted <nil>")
			w.get("counts").has("history counts.delivered counts.pending.events", "adopted <nil> 0")
			return
		}
		w.get("traffic").has("history topics.*.topic topics.*.delivered_events topics.*.latency_p99_seconds more_topics", "kept orders bills 600 3 0.008 3 1")
		w.await("counts", "counts.delivered.events counts.dead.events", "606 0")

		// A refresh adds the new rows to the cached ones, and counts none twice.
		w.write("orders", "k", "placed", "paid")
		w.await("traffic", "topics.*.delivered_events", "602 3")
	})
}

func TestTraffic_ReadsABoundedNumberOfRows(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t, "postgres")
	w.serve(admin.Config{})
	w.deliverMany("orders", 100_100, time.Millisecond, time.Millisecond)
	w.get("traffic").has("row_limit delivered_events", "100000 99999")
	w.get("counts").has("counts.delivered.events counts.delivered.at_least", "10000 true")
	w.deliverMany("bills", 1, time.Microsecond, 0)
	w.await("traffic", "row_limit topics.1.topic", "100000 bills")
}

func TestTraffic_FollowsTheRetention(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "sqlite")
	w.deliverMany("orders", 10, 5*time.Minute, 0)
	for keep, want := range map[time.Duration]string{sqlite.NoRetention: "off <nil>", 14 * time.Minute: "kept 2"} {
		w.keep = keep
		w.newRelay()
		w.serve(admin.Config{})
		w.get("traffic").has("history delivered_events", want)
	}
}

func TestTraffic_OfAnAdoptedTableWhoseSentRowsAreDeleted(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "postgres-adopted")
	w.sent = adopted.Sent{As: adopted.SentDelete}
	w.newRelay()
	w.serve(admin.Config{})
	w.write("orders", "k", "placed", "paid")
	w.runRelay()
	w.await("traffic", "history topics.*.topic delivered_events", "kept orders 2")
}

func TestRates_AreOfTheLastMinuteAndUnknownAtFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{}
		w := &world{t: t, page: admin.Handler(f, admin.Config{})}
		after := func(d time.Duration, placed, paid int64, want string) {
			time.Sleep(d)
			f.set(relay.DatabaseStatus{Delivered: []relay.TypeCount{{Topic: "t", Type: "placed", Count: placed}, {Topic: "t", Type: "paid", Count: paid}}})
			w.get("status").has("databases.0.relay_deliveries.*.delivered_events databases.0.relay_deliveries.*.per_second", want)
		}
		after(time.Second, 900, 100, "1000 <nil>")
		after(9*time.Second, 930, 120, "1050 105") // since the start
		after(31*time.Second, 930, 150, "1080 2")
		after(30*time.Second, 930, 150, "1080 0")
	})
}

func TestAPI_NewestFirstAndReplay(t *testing.T) {
	eachBackend(t, func(t *testing.T, w *world) {
		w.serve(admin.Config{Actions: true})
		w.write("orders", "k", "a", "b", "c")
		ok(w.outbox.Database.Store.Open(t.Context()))(w)
		w.get("events?state=pending").has("events.*.type", "a b c")
		w.get("events?state=pending&order=newest").has("events.*.type", "c b a")
		w.get("events?state=pending&order=latest").fails(http.StatusBadRequest)
		w.get("counts").has("counts.pending.events counts.held.events", "3 0")
		w.runRelay()
		delivered := w.await("events?state=delivered&order=newest", "events.*.state", "delivered delivered delivered")

		w.post("preview?action=replay&topic=orders", "{}").fails(http.StatusBadRequest)
		w.post("preview?action=replay&since=1h", "{}").has("plan.total plan.topics.orders", "3 3")
		ids := url.Values{"id": strings.Fields(delivered.at("events.0.event_id events.2.event_id"))}.Encode()
		if w.table != "theirs" {
			w.post("preview?action=replay&"+ids, "{}").fails(http.StatusBadRequest)
			ids += "&since=1h"
		}
		w.act("action=replay&"+ids, "2")
		w.await("status", "databases.0.relay_deliveries.0.delivered_events", "5")
		w.get("audit").has("entries.*.action", "replay replay")
	})
}

// BenchmarkTraffic times the requests that read the history, on 2,000,000 rows of 1,000 a second.
func BenchmarkTraffic(b *testing.B) {
	for kind := range strings.FieldsSeq("postgres mariadb sqlite") {
		b.Run(kind, func(b *testing.B) {
			w := newWorld(b, kind)
			w.deliverMany("orders", 2_000_000, time.Millisecond, time.Millisecond)
			ok(w.outbox.Database.Store.Open(b.Context()))(w)
			for _, c := range [][4]string{
				{"first", "traffic", "row_limit", "100000"},
				{"counts", "counts", "counts.delivered.events", "10000"},
				{"newest", "events?state=delivered&order=newest", "events.49.topic", "orders"},
				{"rare", "events?state=delivered&order=newest&topic=rare", "stopped_after", "10000"},
			} {
				b.Run(c[0], func(b *testing.B) {
					for b.Loop() {
						w.page = admin.Handler(w.relay, admin.Config{Outboxes: []admin.Outbox{w.outbox}}) // without a cache
						reply{w.get(c[1]).ResponseRecorder, b}.has(c[2], c[3])
					}
				})
			}
		})
	}
}

func TestCounts_AreUnknownForASchemaThatIsNotServed(t *testing.T) {
	t.Parallel()
	w, f := newWorld(t, "postgres"), &fake{}
	var script strings.Builder
	ok(0, outbox.Print(&script, outbox.FormatSQL, outbox.Postgres, outbox.Names{Schema: "tenant_a"}, outbox.MigrationOptions{}))(w)
	w.exec("CREATE SCHEMA tenant_a; " + script.String())
	w.outbox.Hub, w.outbox.Names.Schema = "postrider", "tenant_*"
	w.page = admin.Handler(f, admin.Config{Outboxes: []admin.Outbox{w.outbox}})
	for served, want := range map[bool]string{true: "0 0", false: "0"} {
		f.set(relay.DatabaseStatus{Name: "shop", Report: &relay.Report{}, SchemaTroubles: []relay.SchemaTrouble{{Schema: "tenant_a", Served: served}}})
		w.get("counts?schema=tenant_a").has("counts.delivered.events counts.pending.events", want)
	}
}
