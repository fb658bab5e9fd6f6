package admin

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/postrider/postrider/internal/text/escape"
	"github.com/postrider/postrider/relay"
)

// Alias is a further name of one of our metrics, for dashboards and alerts that
// a team already has.
type Alias struct {
	// Name is our metric.
	Name string
	// Labels are their labels, each with our label that fills it. Samples that
	// differ only in labels left out are added up, ages by the largest.
	Labels map[string]string
}

// collector turns a status into metrics at each scrape.
type collector struct {
	relay  Relay
	max    int
	served []served
}

// served is a metric under one name.
type served struct {
	metric
	as    string
	names []string // of its labels
	// from are the indexes of the labels in the metric's own.
	from []int
	// plain describes the series without optional labels.
	plain    *prometheus.Desc
	required int // the number of its labels
}

// Collector returns the metrics of a relay for a registry of the application's own. Of cfg
// it uses Aliases and MaxLabelValues. It is safe for concurrent use; each collection
// asks the databases.
func Collector(r Relay, cfg Config) prometheus.Collector { return newCollector(r, cfg.withDefaults()) }

func newCollector(r Relay, cfg Config) *collector {
	c := &collector{relay: r, max: cfg.MaxLabelValues}
	for _, m := range metrics {
		c.add(m, m.name, m.allLabels(), m.allLabels())
	}
	for _, name := range slices.Sorted(maps.Keys(cfg.Aliases)) {
		alias := cfg.Aliases[name]
		theirs := slices.Sorted(maps.Keys(alias.Labels))
		ours := make([]string, len(theirs))
		for i, label := range theirs {
			ours[i] = alias.Labels[label]
		}
		if i := slices.IndexFunc(metrics, func(m metric) bool { return m.name == alias.Name }); i >= 0 {
			c.add(metrics[i], name, theirs, ours)
		}
	}
	return c
}

func (c *collector) add(m metric, name string, labels, ours []string) {
	s := served{metric: m, as: name, names: labels}
	for _, label := range ours {
		s.from = append(s.from, slices.Index(m.allLabels(), label))
	}
	required, _ := s.present(make([]string, len(labels)))
	s.plain, s.required = prometheus.NewDesc(name, m.help, required, nil), len(required)
	c.served = append(c.served, s)
}

// present returns a sample's labels without the optional ones that are empty.
func (s served) present(all []string) (names, values []string) {
	ours := s.allLabels()
	for i, value := range all {
		optional := s.from[i] >= 0 && slices.Contains([]string{branchLabel, customersLabel}, ours[s.from[i]])
		if value != "" || !optional {
			names, values = append(names, s.names[i]), append(values, value)
		}
	}
	return names, values
}

// Describe implements [prometheus.Collector]. A registry takes one description for each name, and
// accepts the series of that name with and without the optional labels.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, s := range c.served {
		out <- s.plain
	}
}

// Collect implements [prometheus.Collector].
func (c *collector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	status := c.relay.Status(ctx)
	for i := range status.Databases {
		status.Databases[i].Report = bounded(status.Databases[i].Report, c.max)
		status.Databases[i].Delivered = boundedTypes(status.Databases[i].Delivered, c.max)
		status.Databases[i].Dropped = boundedDrops(status.Databases[i].Dropped, c.max)
		status.Databases[i].Destinations = boundedDestinations(status.Databases[i].Destinations, c.max)
	}
	for _, s := range c.served {
		for _, x := range s.samples(status) {
			out <- s.metricOf(x)
		}
	}
}

// samples reads a metric for all databases and puts together what its labels
// do not tell apart.
func (s served) samples(status relay.Status) []sample {
	var all []sample
	seen := map[string]int{}
	for _, x := range s.readAll(status) {
		ours := x.labels
		x.labels = make([]string, len(s.from))
		for i, from := range s.from {
			x.labels[i] = clean(ours[from])
		}
		at := strings.Join(x.labels, "\x00")
		if i, known := seen[at]; known {
			all[i] = s.join(all[i], x)
			continue
		}
		seen[at] = len(all)
		all = append(all, x)
	}
	return all
}

// readAll reads a metric with all its labels.
func (m metric) readAll(status relay.Status) []sample {
	if m.ofRelay != nil {
		return m.ofRelay(status)
	}
	var all []sample
	for _, d := range status.Databases {
		for _, x := range m.read(d) {
			x.labels = append([]string{d.Name}, x.labels...)
			all = append(all, x)
		}
	}
	return all
}

// clean makes a label's value short, printable UTF-8. Invalid UTF-8 would fail the whole
// scrape. The OTLP export reads the same labels.
func clean(value string) string { return escape.Label(value) }

func (s served) join(a, b sample) sample {
	switch {
	case a.histogram != nil:
		a.histogram = addHistograms(a.histogram, b.histogram)
	case s.peak:
		a.value = max(a.value, b.value)
	default:
		a.value += b.value
	}
	return a
}

func addHistograms(a, b *relay.HistogramSnapshot) *relay.HistogramSnapshot {
	sum := relay.HistogramSnapshot{Count: a.Count + b.Count, Sum: a.Sum + b.Sum, Cumulative: map[time.Duration]uint64{}}
	for bound, n := range a.Cumulative {
		sum.Cumulative[bound] = n + b.Cumulative[bound]
	}
	return &sum
}

func (s served) metricOf(x sample) prometheus.Metric {
	desc := s.plain
	names, values := s.present(x.labels)
	if len(names) > s.required {
		desc = prometheus.NewDesc(s.as, s.help, names, nil)
	}
	if x.histogram == nil {
		return prometheus.MustNewConstMetric(desc, s.kind, x.value, values...)
	}
	buckets := make(map[float64]uint64, len(x.histogram.Cumulative))
	for bound, n := range x.histogram.Cumulative {
		buckets[bound.Seconds()] = n
	}
	return prometheus.MustNewConstHistogram(desc, x.histogram.Count, x.histogram.Sum.Seconds(), buckets, values...)
}
