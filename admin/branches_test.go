package admin_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// writeCopies makes rows 1 and 2 the copies of one event for the branches search and stream. The
// topic also has the branch eu. It returns the event's id.
func (w *world) writeCopies() string {
	id, branches := outbox.NewID().String(), []string{"eu", "search", "stream"}
	c := onetopic.Record("orders", branches)
	ok(w.owner.ExecContext(w.t.Context(), "INSERT INTO outbox_control (kind, name, by, reason) VALUES (?, ?, ?, ?)", c.Kind, c.Name, c.By, c.Reason))(w)
	for _, branch := range branches[1:] {
		ok(w.owner.ExecContext(w.t.Context(), "INSERT INTO outbox (event_id, topic, key, payload) VALUES (?, ?, 'k', '{}')", id, naming.CopyTopic("orders", branch)))(w)
	}
	return id
}

func TestAPI_ShowsAndChangesOneBranch(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "sqlite")
	w.serve(admin.Config{Actions: true})
	id := w.writeCopies()

	w.get("events?state=pending&topic=orders").has("events.*.topic events.*.branch", "orders orders search stream")
	w.get("events?state=pending&branch=stream").has("events.*.id", "2")
	for _, wrong := range []reply{
		w.get("events?state=pending&branch=steam"), w.get("event?id=" + id + "&branch=steam"),
		w.post("preview?action=cancel&branch=steam", "{}"), w.post("pause?kind=branch&branch=steam", `{"by":"ann"}`),
	} {
		if wrong.fails(http.StatusBadRequest); !strings.Contains(wrong.at("hint"), "eu, search, stream") {
			t.Errorf("a misspelt branch: %s", wrong.Body)
		}
	}
	w.post("pause?kind=topic&name=orders&branch=", `{"by":"ann"}`).fails(http.StatusBadRequest)
	w.post("resume?kind=topic&name=orders", `{"by":"ann"}`).has("changed", "false")
	w.post("pause?kind=topic&name=orders&branch=search", `{"by":"ann"}`).has("changed", "true")
	w.act("action=cancel&topic=orders&branch=stream", "1")

	answers := []reply{
		w.get("event?id="+id+"&branch=stream").has("event.state branches.*.branch branches.*.reasons.0.code", "dead eu search stream no_copy branch_paused dead"),
		w.get("neighbours?id="+id+"&branch=search").has("events.*.id", "1"),
		w.get("causes").has("causes.*.topic causes.*.branch", "orders stream"),
		w.get("audit"),
	}
	w.runRelay()
	answers = append(answers, w.await("status", "databases.0.paused databases.0.pauses.*.branch databases.0.topics.*.branch", "[branch search of topic orders] search search stream"))
	for _, r := range answers {
		if strings.Contains(r.Body.String(), `\u001f`) {
			t.Errorf("the stored form of a topic is in %s", r.Body)
		}
	}
	w.post("resume?kind=branch&name=orders&branch=search", `{"by":"ann"}`).has("changed", "true")
}

func TestMetrics_OnlyTheSeriesOfBranchesHaveTheLabel(t *testing.T) {
	t.Parallel()
	s := example()
	d := &s.Databases[0]
	d.Report.Topics = append(d.Report.Topics, relay.TopicReport{Topic: "orders", Branch: "search", PendingEvents: 20})
	d.Delivered = append(d.Delivered, relay.TypeCount{Topic: "orders", Branch: "search", Type: "paid", Count: 9})
	d.Dropped = []relay.DropCount{{Topic: "debug", Count: 3}, {Topic: "orders", Branch: "eu", Count: 4}}
	d.BranchWaits = []relay.BranchWait{{Topic: "orders", Branch: "old", NoRoute: true}, {Topic: "bills"}}
	cfg := admin.Config{Aliases: map[string]admin.Alias{
		"by_topic":  {Name: "outbox_pending_events", Labels: map[string]string{"topic": "topic"}},
		"by_branch": {Name: "outbox_pending_events", Labels: map[string]string{"sink": "branch"}},
	}}
	has(t, metricsOf(t, s, cfg),
		`outbox_pending_events{database="a",topic="orders"} 5`, `outbox_pending_events{branch="search",database="a",topic="orders"} 20`,
		`outbox_delivered_total{database="a",topic="orders",type="paid"} 2`, `outbox_delivered_total{branch="search",database="a",topic="orders",type="paid"} 9`,
		`outbox_dropped_total{database="a",topic="debug"} 3`, `outbox_dropped_total{branch="eu",database="a",topic="orders"} 4`,
		`outbox_dropped_total{database="b",topic=""} 0`, `outbox_topics_without_route{database="a"} 1`,
		`by_topic{topic="orders"} 35`, `by_branch{sink="search"} 20`, `by_branch 17`)
	has(t, metricsOf(t, s, admin.Config{MaxLabelValues: 1}), `outbox_dropped_total{database="a",topic="other"} 4`)

	strict := prometheus.NewPedanticRegistry()
	strict.MustRegister(admin.Collector(&fake{status: s}, cfg))
	if _, err := strict.Gather(); err != nil {
		t.Error(err)
	}
}

func TestRouting_HasALineForEachBranch(t *testing.T) {
	t.Parallel()
	f := &routed{routes: []relay.Route{{Topic: "orders", Drop: true, Branches: []relay.Branch{
		{Name: "stream", Route: relay.Route{Broker: "bus", Destination: "a"}},
		{Name: "search", Route: relay.Route{Broker: "bus", Destination: "a", Formerly: []string{"old"}}},
	}}}}
	w := &world{t: t, page: admin.Handler(f, admin.Config{})}
	f.set(relay.DatabaseStatus{
		Name: "shop", Destinations: []relay.DestinationStatus{{Broker: "bus", Name: "a", Branch: "search"}},
		Delivered: []relay.TypeCount{{Topic: "orders", Branch: "stream", Count: 2}},
		Report:    &relay.Report{Topics: []relay.TopicReport{{Topic: "orders", Branch: "search", PendingEvents: 7}, {Topic: "orders", Branch: "old", PendingEvents: 1}}},
	})
	w.get("routing").has("routes.*.branch routes.*.state routes.*.delivered_events routes.*.pending_events brokers.*.name",
		"stream search <nil> degraded down drops 2 0 0 0 8 0 bus")
}
