package admin

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay"
)

// The six-hour charts are drawn from samples in this process's memory; traffic.go reads the
// last hour from the history. Run takes a sample each minute, and each look at
// the overview is one. After a while those of a minute become one that keeps the worst.
const (
	fineStep   = 2 * time.Second
	fineSpan   = 10 * time.Minute
	coarseStep = time.Minute
	coarseSpan = 6 * time.Hour
)

// point is one sample of a database.
type point struct {
	At      time.Time `json:"at"`
	Pending int64     `json:"pending_events"`
	Oldest  float64   `json:"oldest_pending_seconds"`
	// Delivered is this relay's total.
	Delivered int64 `json:"delivered_total"`
}

// history is the points of each database. A list is replaced, never changed.
type history struct {
	mu     sync.Mutex
	points map[string][]point
}

// add takes a sample and returns all. A database that could not be counted leaves a gap:
// a zero would look like health.
func (h *history) add(d relay.DatabaseStatus, now time.Time) []point {
	h.mu.Lock()
	defer h.mu.Unlock()
	old := h.points[d.Name]
	if d.Report == nil || len(old) > 0 && now.Sub(old[len(old)-1].At) < fineStep {
		return old
	}
	kept := make([]point, 0, len(old)+1)
	for _, p := range old {
		switch age, last := now.Sub(p.At), len(kept)-1; {
		case age > coarseSpan:
		case age > fineSpan && last >= 0 && kept[last].At.Truncate(coarseStep).Equal(p.At.Truncate(coarseStep)):
			kept[last] = point{p.At, max(p.Pending, kept[last].Pending), max(p.Oldest, kept[last].Oldest), p.Delivered}
		default:
			kept = append(kept, p)
		}
	}
	kept = append(kept, point{now, d.Report.PendingEvents, d.Report.OldestPendingSeconds, d.Counts.Delivered})
	if h.points == nil {
		h.points = map[string][]point{}
	}
	h.points[d.Name] = kept
	return kept
}

func (h *history) forget(database string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.points, database)
}

// sample uses the relay's connections alone, so that a page that nobody looks at has none.
func (m *monitor) sample(ctx context.Context) {
	m.eachDatabase(ctx, func(_ context.Context, d relay.DatabaseStatus) {
		m.history.add(d, time.Now())
		m.rates.add(d, time.Now(), m.cfg.MaxLabelValues)
	})
	for _, o := range m.inventory.Load().sources {
		o.recent.dropIfIdle()
	}
}

// topicRate is what this relay has delivered of one topic. The page shows it where the
// outbox has no history to read.
type topicRate struct {
	Topic  string `json:"topic"`
	Branch string `json:"branch,omitempty"`
	// Delivered counts since the relay started.
	Delivered int64 `json:"delivered_events"`
	// PerSecond is the mean since an earlier sample, or null if there is none yet.
	PerSecond *float64 `json:"per_second"`
}

// topicRates keeps two samples of the relay's counters for each database.
type topicRates struct {
	started time.Time // when the counters were zero
	mu      sync.Mutex
	samples map[string][2]topicCounts // the older sample is first
}

type topicCounts struct {
	at     time.Time
	counts map[string]int64 // by stored topic
}

// add takes a sample and returns the rates of up to limit topics, the busiest first.
func (t *topicRates) add(d relay.DatabaseStatus, now time.Time, limit int) []topicRate {
	current := topicCounts{now, map[string]int64{}}
	for _, c := range d.Delivered {
		current.counts[operate.StoredTopic(c.Topic, c.Branch)] += c.Count
	}
	base := t.rotate(d.Name, instant.Later(t.started, d.Added), current)
	rates := []topicRate{}
	for topic, n := range current.counts {
		rate := topicRate{Delivered: n}
		rate.Topic, rate.Branch = naming.CutBranch(topic)
		if passed := now.Sub(base.at); passed >= fineStep {
			rate.PerSecond = new(float64(max(n-base.counts[topic], 0)) / passed.Seconds())
		}
		rates = append(rates, rate)
	}
	slices.SortFunc(rates, func(a, b topicRate) int {
		return cmp.Or(cmp.Compare(b.Delivered, a.Delivered), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Branch, b.Branch))
	})
	return rates[:min(len(rates), limit)]
}

func (t *topicRates) forget(database string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.samples, database)
}

// rotate stores a sample twice in each rateSpan at most, and returns the older sample.
func (t *topicRates) rotate(database string, started time.Time, current topicCounts) topicCounts {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.samples == nil {
		t.samples = map[string][2]topicCounts{}
	}
	if pair, known := t.samples[database]; !known {
		t.samples[database] = [2]topicCounts{{at: started}, current}
	} else if current.at.Sub(pair[1].at) >= rateSpan/2 {
		t.samples[database] = [2]topicCounts{pair[1], current}
	}
	return t.samples[database][0]
}
