// Package metrics exports the status of consumers to Prometheus. It is a separate package
// so that package consumer does not depend on the Prometheus library.
//
//	prometheus.MustRegister(metrics.New(c))
package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/relay/driver"
)

// metric is one of a consumer's, all with the label consumer.
type metric struct {
	name, help string
	kind       prometheus.ValueType // 0: a histogram
	value      func(consumer.Status) float64
	histogram  func(consumer.Status) driver.HistogramSnapshot
}

// metrics is the one list. "errors" that are zero in health: inbox_dead_total,
// inbox_waiting_messages, 1 - inbox_source_up, 1 - inbox_database_up.
var metrics = []metric{
	total("inbox_received_total", "Messages received, duplicates included.", func(s consumer.Status) int64 { return s.Received }),
	total("inbox_applied_total", "Events applied.", func(s consumer.Status) int64 { return s.Applied }),
	total("inbox_repeated_total", "Messages whose event had been applied before.", func(s consumer.Status) int64 { return s.Repeated }),
	total("inbox_dead_total", "Messages that became dead letters.", func(s consumer.Status) int64 { return s.Dead }),
	total("inbox_rejected_total", "Attempts that failed because of the event itself.", func(s consumer.Status) int64 { return s.Rejected }),
	total("inbox_hindered_total", "Attempts that failed because a dependency was unavailable or busy.", func(s consumer.Status) int64 { return s.Hindered }),
	total("inbox_returned_total", "Messages returned to the broker unhandled.", func(s consumer.Status) int64 { return s.Returned }),
	gauge("inbox_in_hand_messages", "Messages received and neither applied nor dead.", func(s consumer.Status) float64 { return float64(s.InHand) }),
	gauge("inbox_memory_bytes", "Payload bytes in the consumer's buffer.", func(s consumer.Status) float64 { return float64(s.Memory) }),
	gauge("inbox_waiting_messages", "Buffered messages that failed and will be retried.", func(s consumer.Status) float64 { return float64(s.Waiting) }),
	gauge("inbox_source_up", "1 while messages can be received.", func(s consumer.Status) float64 { return up(s.Source) }),
	gauge("inbox_database_up", "1 while the database can be used.", func(s consumer.Status) float64 { return up(s.Database) }),
	{name: "inbox_apply_seconds", help: "Duration of an applied event's transaction.", histogram: func(s consumer.Status) driver.HistogramSnapshot { return s.ApplySeconds }},
	{name: "inbox_lag_seconds", help: "Time from an event's insert into the outbox to the consumer's commit.", histogram: func(s consumer.Status) driver.HistogramSnapshot { return s.LagSeconds }},
}

func total(name, help string, value func(consumer.Status) int64) metric {
	return metric{name: name, help: help, kind: prometheus.CounterValue, value: func(s consumer.Status) float64 { return float64(value(s)) }}
}

func gauge(name, help string, value func(consumer.Status) float64) metric {
	return metric{name: name, help: help, kind: prometheus.GaugeValue, value: value}
}

func up(trouble string) float64 {
	if trouble == "" {
		return 1
	}
	return 0
}

func (m metric) desc() *prometheus.Desc {
	return prometheus.NewDesc(m.name, m.help, []string{"consumer"}, nil)
}

// New returns a collector for consumers, which differ by their names.
func New(consumers ...*consumer.Consumer) prometheus.Collector {
	all := make(collector, len(consumers))
	for i, c := range consumers {
		all[i] = c.Status
	}
	return all
}

// FromStatus returns a collector for one consumer, which calls status at each scrape.
func FromStatus(status func() consumer.Status) prometheus.Collector { return collector{status} }

type collector []func() consumer.Status

// Describe implements [prometheus.Collector].
func (collector) Describe(to chan<- *prometheus.Desc) {
	for _, m := range metrics {
		to <- m.desc()
	}
}

// Collect implements [prometheus.Collector].
func (c collector) Collect(to chan<- prometheus.Metric) {
	for _, status := range c {
		s := status()
		for _, m := range metrics {
			if m.histogram == nil {
				to <- prometheus.MustNewConstMetric(m.desc(), m.kind, m.value(s), s.Name)
				continue
			}
			h := m.histogram(s)
			buckets := make(map[float64]uint64, len(h.Cumulative))
			for bound, n := range h.Cumulative {
				buckets[bound.Seconds()] = n
			}
			to <- prometheus.MustNewConstHistogram(m.desc(), h.Count, h.Sum.Seconds(), buckets, s.Name)
		}
	}
}
