package admin_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
)

func metricsOf(t *testing.T, s relay.Status, cfg admin.Config) string {
	t.Helper()
	code, text := ask(admin.Handler(&fake{status: s}, cfg), "/metrics")
	if code != 200 {
		t.Fatalf("%d %s", code, text)
	}
	return text
}

func has(t *testing.T, text string, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if !strings.Contains(text, line+"\n") {
			t.Errorf("no line %q in\n%s", line, text)
		}
	}
}

func example() relay.Status {
	var h driver.Histogram
	h.Observe(3 * time.Millisecond)
	database := func(name string, pending int64, oldest float64) relay.DatabaseStatus {
		return relay.DatabaseStatus{
			Name: name, Server: "PostgreSQL 15",
			Report: &relay.Report{
				BlockedKeys: 1,
				Topics:      []relay.TopicReport{{Topic: "orders", PendingEvents: pending, OldestPendingSeconds: oldest, HeldEvents: 2}, {Topic: "bills", PendingEvents: 1}},
			},
			Counts:         relay.Counts{Delivered: 7},
			Delivered:      []relay.TypeCount{{Topic: "orders", Type: "created", Count: 4}, {Topic: "orders", Type: "paid", Count: 2}, {Topic: "bills", Type: "paid", Count: 1}},
			PublishSeconds: h.Snapshot(),
			Destinations:   []relay.DestinationStatus{{Broker: "main", Name: "orders", Since: time.Now().Add(-time.Hour)}},
		}
	}
	return relay.Status{Databases: []relay.DatabaseStatus{database("a", 5, 3.5), database("b", 10, 1)}}
}

func TestMetrics_NamesOfTheReport(t *testing.T) {
	t.Parallel()
	has(t, metricsOf(t, example(), admin.Config{}),
		`outbox_pending_events{database="a",topic="orders"} 5`,
		`outbox_oldest_pending_seconds{database="a",topic="orders"} 3.5`,
		`outbox_held_events{database="b",topic="orders"} 2`,
		`outbox_dead_events{database="b",topic="bills"} 0`,
		`outbox_blocked_keys{database="a"} 1`,
		`outbox_database_up{database="a"} 1`,
		`outbox_delivered_total{database="b",topic="orders",type="paid"} 2`,
		`outbox_publish_seconds_count{database="a"} 1`,
		`outbox_publish_seconds_bucket{database="a",le="0.0025"} 0`,
		`outbox_publish_seconds_bucket{database="a",le="0.005"} 1`,
		`outbox_publish_seconds_bucket{database="a",le="+Inf"} 1`,
	)
}

func TestMetrics_RowsThatAreLeftOut(t *testing.T) {
	t.Parallel()
	s := example()
	s.Databases[0].Report.LeftOutEvents, s.Databases[0].Report.OldestLeftOutSeconds = 30, 90
	has(t, metricsOf(t, s, admin.Config{}),
		`outbox_left_out_events{database="a"} 30`, `outbox_oldest_left_out_seconds{database="a"} 90`, `outbox_left_out_events{database="b"} 0`)
}

func TestMetrics_ProblemsOfCapturedTables(t *testing.T) {
	t.Parallel()
	s := example()
	s.Databases[0].Capture = &relay.CaptureStatus{Uncaptured: 300, Missed: 2, Misfits: 3, Unchecked: "hidden"}
	has(t, metricsOf(t, s, admin.Config{}), `outbox_capture_problems{database="a",problem="not_captured"} 300`,
		`outbox_capture_problems{database="a",problem="missed_rows"} 2`, `outbox_capture_problems{database="a",problem="unchecked"} 1`,
		`outbox_capture_problems{database="a",problem="changed_columns"} 3`)
}

func TestMetrics_WhereAnotherRelayReports(t *testing.T) {
	t.Parallel()
	s := example()
	for i := range s.Databases {
		s.Databases[i].Report = nil
	}
	text := metricsOf(t, s, admin.Config{})
	if strings.Contains(text, "outbox_pending_events{") || !strings.Contains(text, "outbox_delivered_total{") {
		t.Errorf("got\n%s", text)
	}
}

func TestMetrics_AliasesAddUpWhatTheyDoNotTellApart(t *testing.T) {
	t.Parallel()
	has(t, metricsOf(t, example(), admin.Config{Aliases: map[string]admin.Alias{
		"outbox_unpublished_rows":   {Name: "outbox_pending_events"},
		"oldest_unpublished":        {Name: "outbox_oldest_pending_seconds", Labels: map[string]string{"stream": "topic"}},
		"outbox_rows_relayed_total": {Name: "outbox_delivered_total", Labels: map[string]string{"shard": "database"}},
		"relayed_by_type":           {Name: "outbox_delivered_total", Labels: map[string]string{"event_type": "type"}},
		"publish_time":              {Name: "outbox_publish_seconds"},
	}}),
		"outbox_unpublished_rows 17",
		`oldest_unpublished{stream="orders"} 3.5`,
		`outbox_rows_relayed_total{shard="b"} 7`,
		`relayed_by_type{event_type="paid"} 6`,
		"# TYPE outbox_rows_relayed_total counter",
		"publish_time_count 2",
	)
}

func TestMetrics_TopicsAreBounded(t *testing.T) {
	t.Parallel()
	var topics []relay.TopicReport
	for i := range 50 {
		topics = append(topics, relay.TopicReport{Topic: fmt.Sprintf("t%d", i), PendingEvents: int64(i), OldestPendingSeconds: float64(i)})
	}
	topics = append(topics, relay.TopicReport{Topic: "other", PendingEvents: 1000}, relay.TopicReport{Topic: "not \xff UTF-8", PendingEvents: 999})
	s := relay.Status{Databases: []relay.DatabaseStatus{{Name: "a", Report: &relay.Report{Topics: topics}}}}
	text := metricsOf(t, s, admin.Config{MaxLabelValues: 5})
	if n := strings.Count(text, "outbox_pending_events{"); n != 4 {
		t.Errorf("%d topics in\n%s", n, text)
	}
	has(t, text, `outbox_pending_events{database="a",topic="t49"} 49`, `outbox_oldest_pending_seconds{database="a",topic="other"} 47`,
		fmt.Sprintf(`outbox_pending_events{database="a",topic="other"} %d`, 1000+47*48/2))
}

// A name that came once is kept, and what came later has none: counters never go
// down.
func TestMetrics_TypesAreBounded(t *testing.T) {
	t.Parallel()
	d := relay.DatabaseStatus{Name: "a"}
	has(t, metricsOf(t, relay.Status{Databases: []relay.DatabaseStatus{d}}, admin.Config{}), `outbox_delivered_total{database="a",topic="",type=""} 0`)
	for i := range 50 {
		d.Delivered = append(d.Delivered, relay.TypeCount{Topic: "t", Type: fmt.Sprint(i), Count: int64(i)})
	}
	d.Delivered = append(d.Delivered, relay.TypeCount{Topic: relay.OtherTypes, Type: relay.OtherTypes, Count: 1000})
	text := metricsOf(t, relay.Status{Databases: []relay.DatabaseStatus{d}}, admin.Config{MaxLabelValues: 3})
	if n := strings.Count(text, "outbox_delivered_total{"); n != 4 {
		t.Errorf("%d types in\n%s", n, text)
	}
	has(t, text, `outbox_delivered_total{database="a",topic="t",type="2"} 2`, fmt.Sprintf(`outbox_delivered_total{database="a",topic="other",type="other"} %d`, 1000+49*50/2-3))
}

func TestMetrics_DestinationsAreBounded(t *testing.T) {
	t.Parallel()
	d := relay.DatabaseStatus{Name: "a"}
	for i := range 50 {
		d.Destinations = append(d.Destinations, relay.DestinationStatus{Broker: "hooks", Name: fmt.Sprint(i), Since: time.Unix(int64(100-i), 0)})
	}
	text := metricsOf(t, relay.Status{Databases: []relay.DatabaseStatus{d}}, admin.Config{MaxLabelValues: 2})
	if strings.Count(text, "outbox_destination_down_seconds{") != 3 || !strings.Contains(text, `destination="49"`) || !strings.Contains(text, `destination="other"`) {
		t.Errorf("got\n%s", text)
	}
}

func TestMetrics_DiskOnlyWithABudget(t *testing.T) {
	t.Parallel()
	s := example()
	s.Databases[0].DiskBytes, s.Databases[0].DiskBudgetBytes = 300, 200
	text := metricsOf(t, s, admin.Config{})
	has(t, text, `outbox_disk_bytes{database="a"} 300`, `outbox_disk_budget_bytes{database="a"} 200`)
	if strings.Contains(text, `outbox_disk_budget_bytes{database="b"}`) {
		t.Error("a budget of 0 is served")
	}
}

func TestMetrics_LabelsAreShortAndPrintable(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("é", 100_000)
	text := metricsOf(t, relay.Status{Databases: []relay.DatabaseStatus{{Name: "shop", Delivered: []relay.TypeCount{
		{Topic: "a\x1b\x7f", Type: "b\u009b\u202e", Count: 1}, {Topic: "t", Type: long + "1", Count: 2}, {Topic: "t", Type: long + "2", Count: 3},
	}}}}, admin.Config{})
	for _, want := range []string{`topic="a\\x1b\\x7f",type="b\\u009b\\u202e"} 1`, `type="` + long[:254] + `"} 5`} {
		if !strings.Contains(text, want) {
			t.Errorf("no %s in\n%.5000s", want, text)
		}
	}
}
