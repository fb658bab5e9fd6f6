package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

// The values of "history" in an answer. Only historyKept has throughput and latency.
const (
	historyKept      = "kept"
	historyOff       = "off"        // the retention is 0s
	historyAdopted   = "adopted"    // sent rows stay in a table that has no known index by time
	historyPerSchema = "per_schema" // the request names no schema of a pattern
)

// retention returns how long the history keeps events, if the store says so.
func (o *source) retention(backend operate.Backend) (_ time.Duration, known bool) {
	if traits := backend.Traits(); traits.Copies {
		return traits.CopyRetention, true
	}
	switch store := o.Database.Store.(type) {
	case interface{ HistoryPolicy() (time.Duration, bool) }:
		retention, _ := store.HistoryPolicy()
		return retention, true
	case interface{ Retention() time.Duration }:
		return max(store.Retention(), 0), store.Retention() != 0
	}
	return 0, false
}

// historyOf says what kind of history the tables have, and how much of it the charts cover.
func (o *source) historyOf(tables operatorSession) (kind string, span time.Duration) {
	retention, known := o.retention(tables.Backend)
	if !known {
		retention = recentSpan
	}
	switch {
	case !tables.HasHistoryTable():
		return historyAdopted, 0
	case retention <= 0:
		return historyOff, 0
	}
	return historyKept, min(retention, recentSpan)
}

// traffic is the throughput and latency of all relays of an outbox, read from its history.
type traffic struct {
	History string `json:"history"`
	// Seconds is the time that Points cover, up to now.
	Seconds float64 `json:"seconds"`
	// RowLimit is set if the limit on rows has shortened that time.
	RowLimit int `json:"row_limit,omitempty"`
	flow
	Points []trafficPoint `json:"points"`
	// Topics are the busiest topics. MoreTopics counts the others.
	Topics     []topicTraffic `json:"topics"`
	MoreTopics int            `json:"more_topics,omitempty"`
}

// flow summarizes deliveries.
type flow struct {
	Delivered int `json:"delivered_events"`
	// PerSecond is the mean of the last rateSpan.
	PerSecond float64 `json:"per_second"`
	latency           // of the newest latencyRows
}

// latency is the time from being due to being recorded as delivered. It is null without events.
type latency struct {
	Median *float64 `json:"latency_p50_seconds"`
	P99    *float64 `json:"latency_p99_seconds"`
}

type topicTraffic struct {
	Topic  string `json:"topic"`
	Branch string `json:"branch,omitempty"`
	flow
	// Trend counts the deliveries in equal parts of the time, oldest first.
	Trend []int `json:"trend"`
}

// trafficPoint is one step of the charts.
type trafficPoint struct {
	At        time.Time `json:"at"` // the end of the step
	PerSecond float64   `json:"per_second"`
	latency
	// Pending and Oldest describe the backlog at that time. They count only the events
	// that have been delivered since.
	Pending int     `json:"pending_events"`
	Oldest  float64 `json:"oldest_pending_seconds"`
}

const (
	rateSpan     = time.Minute
	latencyRows  = 1000
	chartSteps   = 60
	shortestStep = 2 * time.Second
	trendSteps   = 20
)

func (s *Server) traffic(ctx context.Context, r request) (any, error) {
	o := r.outbox.source
	kind, span := o.historyOf(r.outbox)
	if kind == historyKept && o.Hub != "" && r.Get("schema") == "" {
		kind = historyPerSchema
	}
	if kind != historyKept {
		return object{"history": kind}, nil
	}
	w, err := o.recent.read(ctx, r.outbox.Outbox, span)
	if err != nil {
		return nil, err
	}
	return w.traffic(s.cfg.MaxLabelValues), nil
}

func (w window) traffic(mostTopics int) traffic {
	t := traffic{History: historyKept, Topics: []topicTraffic{}}
	w.deliveries = slices.DeleteFunc(slices.Clone(w.deliveries), func(d operate.Delivery) bool { return d.Dropped })
	span := max(w.to.Sub(w.from), time.Millisecond)
	if w.truncated {
		t.RowLimit = recentRows
	} else if n := len(w.deliveries); n > 0 { // the charts begin with the first delivery
		span = min(span, max(rateSpan, w.to.Sub(time.UnixMicro(w.deliveries[n-1].At))))
	}
	steps := timeline{w.to.UnixMicro(), span.Microseconds(), min(max(int(span/shortestStep), 1), chartSteps)}
	t.Seconds, t.flow, t.Points = span.Seconds(), steps.flow(w.deliveries), steps.points(w.deliveries)

	byTopic := map[string][]operate.Delivery{}
	for _, d := range w.deliveries {
		byTopic[d.Topic] = append(byTopic[d.Topic], d)
	}
	for topic, some := range byTopic {
		t.Topics = append(t.Topics, topicTraffic{Topic: topic, flow: flow{Delivered: len(some)}})
	}
	slices.SortFunc(t.Topics, func(a, b topicTraffic) int {
		return cmp.Or(cmp.Compare(b.Delivered, a.Delivered), cmp.Compare(a.Topic, b.Topic))
	})
	t.MoreTopics = max(len(t.Topics)-mostTopics, 0)
	t.Topics = t.Topics[:len(t.Topics)-t.MoreTopics]
	steps.n = min(steps.n, trendSteps)
	for i := range t.Topics {
		topic := &t.Topics[i]
		topic.flow, topic.Trend = steps.flow(byTopic[topic.Topic]), make([]int, steps.n)
		for _, d := range byTopic[topic.Topic] {
			topic.Trend[steps.index(d.At)]++
		}
		topic.Topic, topic.Branch = naming.CutBranch(topic.Topic)
	}
	return t
}

// timeline divides the span before end into n equal steps. Times are in microseconds.
type timeline struct {
	end, span int64
	n         int
}

// index returns the step of a time. Earlier times count toward the first step.
func (l timeline) index(at int64) int {
	return max(l.n-1-int(min(l.end-at, l.span)*int64(l.n)/l.span), 0)
}

// flow takes deliveries that are newest first.
func (l timeline) flow(all []operate.Delivery) flow {
	span := min(rateSpan.Microseconds(), l.span)
	recent := 0
	for recent < len(all) && l.end-all[recent].At <= span {
		recent++
	}
	return flow{len(all), float64(recent) / seconds(span), latencyOf(all[:min(len(all), latencyRows)])}
}

func (l timeline) points(all []operate.Delivery) []trafficPoint {
	points := make([]trafficPoint, l.n)
	dueIn := make([]int, l.n) // by step, the events that became due in it and were delivered later
	waiting, earliest := 0, l.end
	for i := l.n - 1; i >= 0; i-- {
		end := l.end - l.span*int64(l.n-1-i)/int64(l.n)
		n := 0
		for n < len(all) && l.index(all[n].At) >= i {
			n++
		}
		points[i] = trafficPoint{
			At: time.UnixMicro(end).UTC(), PerSecond: float64(n*l.n) / seconds(l.span), latency: latencyOf(all[:n]),
			Pending: waiting, Oldest: seconds(max(end-earliest, 0)),
		}
		for _, d := range all[:n] {
			dueIn[l.index(d.Due)]++
			earliest = min(earliest, d.Due)
		}
		waiting, all = waiting+n-dueIn[i], all[n:]
	}
	return points
}

// latencyOf returns percentiles by the nearest-rank method.
func latencyOf(all []operate.Delivery) latency {
	if len(all) == 0 {
		return latency{}
	}
	took := make([]int64, len(all))
	for i, d := range all {
		took[i] = d.At - d.Due
	}
	slices.Sort(took)
	percentile := func(p int) *float64 { return new(seconds(took[(len(took)*p+99)/100-1])) }
	return latency{percentile(50), percentile(99)}
}

func seconds(micros int64) float64 { return float64(micros) / 1e6 }

// countedHistory is the number of delivered events at which counting stops.
const countedHistory = 10_000

// counts answers with the number of events in each state. A state that cannot be counted
// cheaply, or not at the moment, is left out: a zero would look like health.
func (s *Server) counts(ctx context.Context, r request) (any, error) {
	o := r.outbox.source
	counts := map[operate.State]operate.Count{}
	var cancelled int64
	history, _ := o.historyOf(r.outbox)
	if history != historyAdopted {
		n, err := r.outbox.CountDelivered(ctx, countedHistory+1)
		if err != nil {
			return nil, err
		}
		counts[operate.Delivered] = operate.Count{Events: min(n, countedHistory), AtLeast: n > countedHistory}
	}
	uncounted := func(t relay.SchemaTrouble) bool { return !t.Served && t.Schema == r.outbox.Backend.Traits().Schema }
	for _, d := range s.monitor.overview(ctx).Databases {
		if d.Name != o.Database.Name || !d.Counted || slices.ContainsFunc(d.SchemaTroubles, uncounted) {
			continue
		}
		report := d.Report
		if o.Hub != "" {
			report = reportOfSchema(report, r.outbox.Backend.Traits().Schema)
		}
		for _, t := range d.Topics {
			if o.Hub == "" || strings.HasPrefix(t.Topic, naming.SchemaPrefix(r.outbox.Backend.Traits().Schema)) {
				cancelled += t.CancelledEvents
			}
		}
		for state, n := range map[operate.State]int64{
			operate.Pending: report.PendingEvents, operate.Held: report.HeldEvents,
			operate.Scheduled: report.ScheduledEvents, operate.Dead: report.DeadEvents,
		} {
			counts[state] = operate.Count{Events: n, AtLeast: d.Estimated && n > 0}
		}
	}
	return object{"counts": counts, "history": history, "cancelled": cancelled}, nil
}

// reportOfSchema adds up the topics of one schema of a pattern.
func reportOfSchema(all relay.Report, schema string) (sum relay.Report) {
	for _, t := range all.Topics {
		if strings.HasPrefix(t.Topic, naming.SchemaPrefix(schema)) {
			sum.PendingEvents += t.PendingEvents
			sum.HeldEvents += t.HeldEvents
			sum.ScheduledEvents += t.ScheduledEvents
			sum.DeadEvents += t.DeadEvents
		}
	}
	return sum
}

const (
	// recentRows bounds the rows that one request reads and the rows that stay in memory. The cached
	// rows take about 4 MB.
	recentRows = 100_000
	// recentSpan is how far back the history is read.
	recentSpan = time.Hour
	// recentOverlap is read again at each refresh, because a delivery has its time before
	// its transaction commits.
	recentOverlap = 10 * time.Second
	// recentMaxAge is the time after which all rows are read again. That corrects for
	// slower commits, replays and pruning.
	recentMaxAge = 5 * time.Minute
	// recentReuse is how long an answer serves further requests.
	recentReuse = time.Second
)

// recentDeliveries caches the newest rows of one history, so that a refresh reads only
// the rows that were added.
type recentDeliveries struct {
	turn   chan struct{} // held by the request that uses the other fields
	schema string
	window window
	// readAt is the time of the last read, and filledAt the time of the last complete read.
	readAt, filledAt time.Time
}

// window is the deliveries of a range of time, newest first. Its list is never changed.
type window struct {
	deliveries []operate.Delivery
	// from and to are by the database's clock. No delivery between them is missing.
	from, to time.Time
	// truncated says that recentRows, and not the span, decided from.
	truncated bool
}

func newRecentDeliveries() *recentDeliveries { return &recentDeliveries{turn: make(chan struct{}, 1)} }

// read returns the deliveries of the last span.
func (c *recentDeliveries) read(ctx context.Context, tables operate.Outbox, span time.Duration) (window, error) {
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return window{}, ctx.Err()
	}
	cached := c.schema == tables.Backend.Traits().Schema && time.Since(c.filledAt) < recentMaxAge
	if cached && time.Since(c.readAt) < recentReuse {
		return c.window, nil
	}
	now, err := tables.Now(ctx)
	if err != nil {
		return window{}, err
	}
	w := window{from: now.Add(-span).Truncate(time.Millisecond), to: now} // SQLite has milliseconds
	since := c.window.to.Add(-recentOverlap).Truncate(time.Millisecond)
	if cached = cached && since.After(w.from) && since.After(c.window.from) && since.Before(now); !cached {
		since = w.from
	}
	if w.deliveries, err = tables.Deliveries(ctx, since, now, recentRows); err != nil {
		return window{}, err
	}
	if cached {
		w.extend(c.window, since)
	} else {
		c.filledAt = time.Now()
	}
	w.truncate()
	c.schema, c.window, c.readAt = tables.Backend.Traits().Schema, w, time.Now()
	return w, nil
}

// extend appends the deliveries of an older window that lie before since.
func (w *window) extend(older window, since time.Time) {
	for _, d := range older.deliveries {
		if d.At < since.UnixMicro() && d.At >= w.from.UnixMicro() && len(w.deliveries) < recentRows {
			w.deliveries = append(w.deliveries, d)
		}
	}
	if older.truncated && older.from.After(w.from) {
		w.from, w.truncated = older.from, true
	}
}

// truncate shortens the range of a full window. The deliveries of its oldest instant are
// dropped, because the limit may have cut through their batch.
func (w *window) truncate() {
	if len(w.deliveries) < recentRows {
		return
	}
	oldest := w.deliveries[len(w.deliveries)-1].At
	w.deliveries = w.deliveries[:slices.IndexFunc(w.deliveries, func(d operate.Delivery) bool { return d.At == oldest })]
	w.from, w.truncated = time.UnixMicro(oldest), true
}

// dropIfIdle frees the cache when nobody has looked at the page for a while.
func (c *recentDeliveries) dropIfIdle() {
	select {
	case c.turn <- struct{}{}:
		if time.Since(c.readAt) > recentMaxAge {
			c.window = window{}
		}
		<-c.turn
	default:
	}
}
