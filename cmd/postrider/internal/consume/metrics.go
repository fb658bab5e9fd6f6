package consume

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/postrider/postrider/consumer/metrics"
)

var (
	backlogMetric = prometheus.NewDesc("inbox_source_backlog_messages", "Messages that wait in the broker.", []string{"consumer"}, nil)
	removedMetric = prometheus.NewDesc("inbox_source_removed_total", "Messages that the broker removed before they were read, at most.", []string{"consumer"}, nil)
)

// Collector returns the reader's metrics.
func (r *Reader) Collector() prometheus.Collector { return collector{metrics.FromStatus(r.Status), r} }

type collector struct {
	common prometheus.Collector
	reader *Reader
}

func (c collector) Describe(to chan<- *prometheus.Desc) {
	c.common.Describe(to)
	to <- backlogMetric
	to <- removedMetric
}

func (c collector) Collect(to chan<- prometheus.Metric) {
	c.common.Collect(to)
	name := c.reader.source.owner()
	backlog, removed := c.reader.AtSource()
	if backlog >= 0 {
		to <- prometheus.MustNewConstMetric(backlogMetric, prometheus.GaugeValue, float64(backlog), name)
	}
	to <- prometheus.MustNewConstMetric(removedMetric, prometheus.CounterValue, float64(removed), name)
}
