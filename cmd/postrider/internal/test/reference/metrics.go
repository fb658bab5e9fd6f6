package reference

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/cmd/postrider/internal/reconcile"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/consumer/metrics"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// Metrics renders metrics.md by scraping the collectors of a relay, a consumer and a watch.
func Metrics() (string, error) {
	ofRelay, err := scrape(admin.Collector(sampleRelay{}, admin.Config{}))
	if err != nil {
		return "", err
	}
	for name := range admin.MetricNames() {
		if !slices.ContainsFunc(ofRelay, func(row []string) bool { return row[0] == code(name) }) {
			return "", fmt.Errorf("%s has no series: give it one in the status of reference.sampleRelay", name)
		}
	}
	idle, err := consumer.New(consumer.Config{
		Name: "sample", Client: memory.New(0).Open(), Dialect: outbox.Postgres,
		Handler: consumer.SQL(nil, func(context.Context, *sql.Tx, consumer.Event) error { return nil }),
	})
	if err != nil {
		return "", err
	}
	ofConsumer, err := scrape(metrics.New(idle))
	if err != nil {
		return "", err
	}
	ofWatch, err := scrape(reconcile.Collector("sample", "sample", func() (reconcile.Standing, bool) { return reconcile.Standing{}, true }))
	if err != nil {
		return "", err
	}
	p := newPage("Metrics", "admin/metrics.go, consumer/metrics/metrics.go and cmd/postrider/internal/reconcile/metrics.go")
	p.block("## Relay")
	p.block("A relay serves these at [`/metrics`](output.md#http-endpoints). Only the series of a route's branches have the label `branch`. Each copy of an event counts as one event.")
	p.table(ofRelay, "Metric", "Type", "Labels", "Meaning")
	p.block("## Consumer")
	p.block("A Go consumer exports these through the package `consumer/metrics`.")
	p.table(ofConsumer, "Metric", "Type", "Labels", "Meaning")
	p.block("`postrider consume` serves both sets, and [two metrics of its source](consume.md#the-brokers-backlog-and-losses).")
	p.block("## Reconcile")
	p.block("[`postrider reconcile --watch`](../guides/reconcile.md#watching) serves these.")
	p.table(ofWatch, "Metric", "Type", "Labels", "Meaning")
	return p.String(), nil
}

func scrape(collector prometheus.Collector) (rows [][]string, err error) {
	registry := prometheus.NewPedanticRegistry()
	if err := registry.Register(collector); err != nil {
		return nil, err
	}
	families, err := registry.Gather()
	for _, family := range families {
		var labels []string
		for _, label := range family.GetMetric()[0].GetLabel() {
			labels = append(labels, label.GetName())
		}
		rows = append(rows, []string{code(family.GetName()), strings.ToLower(family.GetType().String()), code(labels...), prose(family.GetHelp())})
	}
	return rows, err
}

// sampleRelay is a relay in a state in which every metric has a series.
type sampleRelay struct{ admin.Relay }

// Status implements [admin.Relay].
func (sampleRelay) Status(context.Context) relay.Status {
	return relay.Status{
		Brokers: []relay.BrokerStatus{{}},
		Databases: []relay.DatabaseStatus{{
			Report:       &relay.Report{Topics: []relay.TopicReport{{Branch: "sample"}}},
			Destinations: []relay.DestinationStatus{{Branch: "sample"}},
			Delivered:    []relay.TypeCount{{Branch: "sample"}},
			Dropped:      []relay.DropCount{{Branch: "sample"}},
			DiskBytes:    1, DiskBudgetBytes: 1, TailFallback: "sample", Capture: &relay.CaptureStatus{},
		}},
	}
}
