package admin

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/postrider/postrider/relay"
)

// metric is one of our metrics. read returns its samples for one database, the
// labels' values without the database's name.
type metric struct {
	name   string
	help   string
	kind   prometheus.ValueType // 0: a histogram
	labels []string             // besides database
	// peak says that samples which an alias puts together are not added up: the
	// largest counts.
	peak bool
	read func(relay.DatabaseStatus) []sample
	// ofRelay reads what belongs to no database, in place of read.
	ofRelay func(relay.Status) []sample
}

// sample is one value of a metric.
type sample struct {
	labels    []string
	value     float64
	histogram *relay.HistogramSnapshot
}

const (
	gauge     = prometheus.GaugeValue
	counter   = prometheus.CounterValue
	histogram = prometheus.ValueType(0)
)

// These labels are absent, and not empty, in the series of routes without branches or customers.
const (
	branchLabel    = "branch"
	customersLabel = "customers"
)

func trueOrAbsent(b bool) string {
	if b {
		return "true"
	}
	return ""
}

// metrics is the one list. The gauges of a table come from the relay that
// reports on it, one per outbox, so that relays do not count the same rows.
var metrics = []metric{
	byTopic("outbox_pending_events", "Events that are due and not delivered, held ones included. Only one relay of an outbox reports event counts, and counting stops at 10,000 (100,000 in SQLite and adopted tables).",
		func(t relay.TopicReport) float64 { return float64(t.PendingEvents) }),
	peak(withHoldups(byTopic("outbox_oldest_pending_seconds", "Time since the oldest pending event became due. Alert on this metric first, except where the label customers is true. Such a topic also has a series without that label while a lock, a full disk or a change of branches holds its events.",
		func(t relay.TopicReport) float64 { return t.OldestPendingSeconds }))),
	byTopic("outbox_held_events", "Pending events whose key waits for a retry, an operator or a slow destination.",
		func(t relay.TopicReport) float64 { return float64(t.HeldEvents) }),
	byTopic("outbox_scheduled_events", "Events that their writer scheduled for a later time.",
		func(t relay.TopicReport) float64 { return float64(t.ScheduledEvents) }),
	byTopic("outbox_dead_events", "Dead letters, without the events that an operator has cancelled.",
		func(t relay.TopicReport) float64 { return float64(t.DeadEvents - t.CancelledEvents) }),
	reported("outbox_blocked_keys", "Keys that wait for an operator.", func(r *relay.Report) float64 { return float64(r.BlockedKeys) }),
	reported("outbox_left_out_events", "Unsent rows, mostly of an adopted table, that no relay will send as they are.",
		func(r *relay.Report) float64 { return float64(r.LeftOutEvents) }),
	peak(reported("outbox_oldest_left_out_seconds", "Age of the oldest row that is left out; 0 if there is none or the table has no time.",
		func(r *relay.Report) float64 { return r.OldestLeftOutSeconds })),
	known("outbox_disk_bytes", "Size of outbox, history and dead letters; only with a disk budget.", func(d relay.DatabaseStatus) int64 { return d.DiskBytes }),
	known("outbox_disk_budget_bytes", "The disk budget.", func(d relay.DatabaseStatus) int64 { return d.DiskBudgetBytes }),
	{name: "outbox_database_up", help: "1 while the relay can use the database.", kind: gauge, read: func(d relay.DatabaseStatus) []sample {
		return one(truth(d.Error == "" && (d.Reached || d.Server != "")))
	}},
	{
		name: "outbox_broker_reached", help: "1 once the broker has answered since the relay started.", kind: gauge, labels: []string{"broker"},
		ofRelay: func(s relay.Status) (samples []sample) {
			for _, b := range s.Brokers {
				samples = append(samples, sample{labels: []string{b.Name}, value: truth(b.Reached)})
			}
			return samples
		},
	},
	{
		name: "outbox_max_rate", help: "The setting relay.max_rate; 0 without a limit.", kind: gauge,
		ofRelay: func(s relay.Status) []sample { return one(float64(s.MaxRate)) },
	},
	{
		name: "outbox_config_last_reload_successful", help: "0 if the last reload of the configuration was refused, otherwise 1.", kind: gauge,
		ofRelay: func(s relay.Status) []sample { return one(truth(!s.ReloadFailed)) },
	},
	number("outbox_relays", "Relays that have a lease on the outbox.", func(d relay.DatabaseStatus) float64 { return float64(len(d.Relays)) }),
	number("outbox_lanes", "Lanes that this relay owns, of 256.", func(d relay.DatabaseStatus) float64 { return float64(d.Lanes) }),
	number("outbox_unowned_lanes", "Lanes that had no owner when this relay last renewed its lease. Their events wait.",
		func(d relay.DatabaseStatus) float64 { return float64(d.UnownedLanes) }),
	number("outbox_conflicting_relays", "Other relays that send a topic to another place than this one does. Unless the later relay stands by, each event reaches only one of those places.",
		func(d relay.DatabaseStatus) float64 { return float64(d.ConflictingRelays) }),
	number("outbox_tailing", "1 while this relay reads the database's log.", func(d relay.DatabaseStatus) float64 { return truth(d.Tailing) }),
	{
		name: "outbox_tail_fallback", help: "1 while this relay polls although it should tail; absent otherwise.",
		kind: gauge, labels: []string{"reason"},
		read: func(d relay.DatabaseStatus) []sample {
			if d.TailFallback == "" {
				return nil
			}
			return []sample{{labels: []string{d.TailFallback}, value: 1}}
		},
	},
	number("outbox_in_memory_events", "Events in this relay's memory.", func(d relay.DatabaseStatus) float64 { return float64(d.InMemory) }),
	number("outbox_memory_bytes", "Payload bytes in this relay's memory.", func(d relay.DatabaseStatus) float64 { return float64(d.MemoryBytes) }),
	number("outbox_topics_without_route", "Topics whose events match no route, and former branches whose copies have none.", withoutRoute),
	number("outbox_schemas_in_trouble", "Tenant schemas that the relay cannot serve normally.",
		func(d relay.DatabaseStatus) float64 { return float64(len(d.SchemaTroubles)) }),
	number("outbox_old_server_events", "Undelivered events on the server that was left in a switchover, when they were last counted.",
		func(d relay.DatabaseStatus) float64 { return float64(d.OldServerEvents) }),
	number("outbox_inbox_gaps", "Periods whose events a SQL inbox or a broker may lack after a switchover or a crash, until they are sent again or acknowledged.",
		func(d relay.DatabaseStatus) float64 { return float64(d.InboxGaps) }),
	{
		name: "outbox_capture_problems", kind: gauge, labels: []string{"problem"},
		help: "Problems of captured tables: no active trigger (not_captured), rows that await a backfill (missed_rows), a trigger that no longer fits (changed_columns), or 1 if the relay cannot tell (unchecked). Absent without captured tables.",
		read: func(d relay.DatabaseStatus) []sample {
			if d.Capture == nil {
				return nil
			}
			return []sample{
				{labels: []string{"not_captured"}, value: float64(d.Capture.Uncaptured)},
				{labels: []string{"missed_rows"}, value: float64(d.Capture.Missed)},
				{labels: []string{"changed_columns"}, value: float64(d.Capture.Misfits)},
				{labels: []string{"unchecked"}, value: truth(d.Capture.Unchecked != "")},
			}
		},
	},
	number("outbox_housekeeping_findings", "Problems found by the last background maintenance. The log names each.",
		func(d relay.DatabaseStatus) float64 { return float64(len(d.Housekeeping)) }),
	number("outbox_last_settle_timestamp_seconds", "Unix time at which this relay last recorded an outcome; 0 before the first.",
		func(d relay.DatabaseStatus) float64 { return unix(d.LastSettle) }),
	{
		name: "outbox_destination_down_seconds", help: "How long a destination has been down; absent while it works.",
		kind: gauge, labels: []string{"broker", "destination", branchLabel, customersLabel}, peak: true,
		read: func(d relay.DatabaseStatus) []sample {
			var samples []sample
			for _, x := range d.Destinations {
				samples = append(samples, sample{labels: []string{x.Broker, x.Name, x.Branch, trueOrAbsent(x.Customer)}, value: time.Since(x.Since).Seconds()})
			}
			return samples
		},
	},
	number("outbox_unserved_customers", "Customers' URLs whose events wait because of a failure on this relay's side, such as its secret_url or its network.", unservedCustomers),
	total("outbox_deliveries_total", "The sum of outbox_delivered_total. It exists from the relay's start, so its rate includes each topic's first events.", func(c relay.Counts) int64 { return c.Delivered }),
	{
		name: "outbox_delivered_total", help: "Events that the broker accepted and whose delivery was recorded.",
		kind: counter, labels: []string{"topic", "type", branchLabel}, read: delivered,
	},
	{
		name: "outbox_dropped_total", help: "Events that a route or a branch dropped without sending them.",
		kind: counter, labels: []string{"topic", branchLabel}, read: dropped,
	},
	total("outbox_attempts_total", "Sends of an event, whatever their outcome.", func(c relay.Counts) int64 { return c.Attempts }),
	total("outbox_failed_total", "Sends of an event that failed, for any reason.", func(c relay.Counts) int64 { return c.Failed }),
	total("outbox_dead_total", "Events that became dead letters.", func(c relay.Counts) int64 { return c.Dead }),
	total("outbox_unsendable_total", "Events for customers that became dead letters because no request could be made of them.", func(c relay.Counts) int64 { return c.Unsendable }),
	total("outbox_held_total", "Failures after which a key, or an event without one, had to wait.", func(c relay.Counts) int64 { return c.Held }),
	total("outbox_missed_total", "Outcomes that were not recorded because another relay or an operator had changed the row first.", func(c relay.Counts) int64 { return c.Missed }),
	total("outbox_fetches_total", "Queries that read events from the outbox.", func(c relay.Counts) int64 { return c.Fetches }),
	total("outbox_settles_total", "Statements that recorded outcomes.", func(c relay.Counts) int64 { return c.Settles }),
	total("outbox_wakeups_total", "Wake-up notifications from the database.", func(c relay.Counts) int64 { return c.Wakeups }),
	total("outbox_tailed_total", "Events taken from the stream of the database's log.", func(c relay.Counts) int64 { return c.Tailed }),
	total("outbox_tail_starts_total", "Streams of the log that were started.", func(c relay.Counts) int64 { return c.TailStarts }),
	total("outbox_kept_total", "Rows that background maintenance removed.", func(c relay.Counts) int64 { return c.Kept }),
	total("outbox_lanes_moved_total", "Lanes that this relay has gained.", func(c relay.Counts) int64 { return c.LanesMoved }),
	total("outbox_lease_losses_total", "Times that another relay took over this relay's lease.", func(c relay.Counts) int64 { return c.LeaseLosses }),
	total("outbox_history_lost_total", "Times that deliveries were recorded but could not be kept in the history.", func(c relay.Counts) int64 { return c.HistoryLost }),
	times("outbox_publish_seconds", "Time taken to publish a batch.", func(d relay.DatabaseStatus) *relay.HistogramSnapshot { return &d.PublishSeconds }),
	times("outbox_fetch_seconds", "Time taken to read events from the outbox.", func(d relay.DatabaseStatus) *relay.HistogramSnapshot { return &d.FetchSeconds }),
	times("outbox_settle_seconds", "Time taken to record outcomes.", func(d relay.DatabaseStatus) *relay.HistogramSnapshot { return &d.SettleSeconds }),
	times("outbox_commit_to_ack_seconds", "Time from an event's arrival in the outbox to the broker's acknowledgement.", func(d relay.DatabaseStatus) *relay.HistogramSnapshot { return &d.CommitToAckSeconds }),
}

// MetricNames returns the name of each metric with its labels, for checking
// aliases.
func MetricNames() map[string][]string {
	names := make(map[string][]string, len(metrics))
	for _, m := range metrics {
		names[m.name] = m.allLabels()
	}
	return names
}

func (m metric) allLabels() []string {
	if m.ofRelay != nil {
		return m.labels
	}
	return append([]string{"database"}, m.labels...)
}

func byTopic(name, help string, value func(relay.TopicReport) float64) metric {
	return metric{name: name, help: help, kind: gauge, labels: []string{"topic", branchLabel, customersLabel}, read: func(d relay.DatabaseStatus) []sample {
		if d.Report == nil {
			return nil
		}
		var samples []sample
		for _, t := range d.Report.Topics {
			samples = append(samples, sample{labels: []string{t.Topic, t.Branch, trueOrAbsent(t.Customers)}, value: value(t)})
		}
		return samples
	}}
}

// withHoldups adds a series without the label customers for each topic for customers that is held up.
func withHoldups(ages metric) metric {
	read := ages.read
	ages.read = func(d relay.DatabaseStatus) []sample {
		samples := read(d)
		if d.Report == nil {
			return samples
		}
		for _, t := range d.Report.Topics {
			if t.Customers && t.HeldUpSeconds > 0 {
				samples = append(samples, sample{labels: []string{t.Topic, t.Branch, ""}, value: t.HeldUpSeconds})
			}
		}
		return samples
	}
	return ages
}

// reported is a gauge of the whole outbox. It is absent where another relay reports.
func reported(name, help string, value func(*relay.Report) float64) metric {
	return metric{name: name, help: help, kind: gauge, read: func(d relay.DatabaseStatus) []sample {
		if d.Report == nil {
			return nil
		}
		return one(value(d.Report))
	}}
}

func peak(m metric) metric {
	m.peak = true
	return m
}

func number(name, help string, value func(relay.DatabaseStatus) float64) metric {
	return metric{name: name, help: help, kind: gauge, read: func(d relay.DatabaseStatus) []sample { return one(value(d)) }}
}

// known is a gauge that is absent while it is 0.
func known(name, help string, value func(relay.DatabaseStatus) int64) metric {
	return metric{name: name, help: help, kind: gauge, read: func(d relay.DatabaseStatus) []sample {
		if value(d) == 0 {
			return nil
		}
		return one(float64(value(d)))
	}}
}

func total(name, help string, value func(relay.Counts) int64) metric {
	return metric{name: name, help: help, kind: counter, read: func(d relay.DatabaseStatus) []sample {
		return one(float64(value(d.Counts)))
	}}
}

func times(name, help string, value func(relay.DatabaseStatus) *relay.HistogramSnapshot) metric {
	return metric{name: name, help: help, kind: histogram, read: func(d relay.DatabaseStatus) []sample {
		return []sample{{histogram: value(d)}}
	}}
}

// delivered counts by topic and type. Before the first event it has a sample
// without either, so that a rate is zero and not absent.
func delivered(d relay.DatabaseStatus) []sample {
	if len(d.Delivered) == 0 {
		return []sample{{labels: []string{"", "", ""}, value: float64(d.Counts.Delivered)}}
	}
	var samples []sample
	for _, c := range d.Delivered {
		samples = append(samples, sample{labels: []string{c.Topic, c.Type, c.Branch}, value: float64(c.Count)})
	}
	return samples
}

// dropped has a sample without a topic before the first drop, as delivered has.
func dropped(d relay.DatabaseStatus) []sample {
	if len(d.Dropped) == 0 {
		return []sample{{labels: []string{"", ""}}}
	}
	var samples []sample
	for _, c := range d.Dropped {
		samples = append(samples, sample{labels: []string{c.Topic, c.Branch}, value: float64(c.Count)})
	}
	return samples
}

func unservedCustomers(d relay.DatabaseStatus) (n float64) {
	for _, x := range d.Destinations {
		n += truth(x.Unserved)
	}
	return n
}

func withoutRoute(d relay.DatabaseStatus) float64 {
	n := len(d.NoRoute)
	for _, w := range d.BranchWaits {
		if w.NoRoute {
			n++
		}
	}
	return float64(n)
}

func one(value float64) []sample { return []sample{{value: value}} }

func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func unix(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return float64(t.UnixMilli()) / 1000
}
