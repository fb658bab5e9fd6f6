package relay

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// Status is what a relay knows of itself and its outboxes. Its report on a
// database is nil where another relay reports, so that many relays do not count
// the same table.
type Status struct {
	Databases []DatabaseStatus `json:"databases"`
	Brokers   []BrokerStatus   `json:"brokers,omitempty"`
	// MaxRate is that of the configuration.
	MaxRate int `json:"max_rate,omitempty"`
	// ReloadFailed says that the last [Relay.Reload] failed.
	ReloadFailed bool `json:"reload_failed,omitempty"`
}

// DatabaseStatus is the status of one outbox.
type DatabaseStatus struct {
	Name   string  `json:"name"`
	Server string  `json:"server"`
	Report *Report `json:"report,omitempty"`
	// Error is why the database cannot be used just now, "" if it can.
	Error string `json:"error,omitempty"`
	// Wakeup is "log", "bell", or why it is "poll".
	Wakeup string `json:"wakeup"`
	// Read is "poll" where that is configured. Otherwise it is "tail", "tail: wake-up only",
	// "tail: standing by", or "poll: " and what is in the way.
	Read string `json:"read"`
	// Tailing says that the log is being read.
	Tailing bool `json:"tailing"`
	// TailFallback is the kind of what is in the way, in a word or two; "" if nothing is.
	TailFallback string `json:"tail_fallback,omitempty"`
	// Reached says that the database was reached since Run began.
	Reached bool `json:"reached"`
	// Added is when a reload added or changed the database, which restarts its counts. It is
	// zero for a database from New.
	Added time.Time `json:"added,omitzero"`
	// DiskBytes is the size of the tables when they were last measured against
	// DiskBudgetBytes. Both are 0 without a budget and where another relay reports.
	DiskBytes       int64 `json:"disk_bytes,omitempty"`
	DiskBudgetBytes int64 `json:"disk_budget_bytes,omitempty"`
	// Housekeeping is what was in its way when this relay last kept house.
	Housekeeping []string `json:"housekeeping,omitempty"`
	// UnownedLanes is how many lanes had no owner at this relay's last renewal. It is 0 with [ClaimCompeting].
	UnownedLanes int `json:"unowned_lanes,omitempty"`
	// ConflictingRelays is how many other relays send a topic to another place than this one does.
	ConflictingRelays int `json:"conflicting_relays,omitempty"`
	// OldServerEvents is the last count of the undelivered events on the server that was left in a [Switchover].
	OldServerEvents int64 `json:"old_server_events,omitempty"`
	// InboxGaps is the number of periods whose events a [Locator] may lack after a switchover.
	InboxGaps int `json:"inbox_gaps,omitempty"`
	// Capture is set by the command, for a database with captured tables. A [Relay] leaves it nil.
	Capture *CaptureStatus `json:"capture,omitempty"`

	Instance     string              `json:"instance,omitempty"`
	Lanes        int                 `json:"lanes"`
	Relays       []Member            `json:"relays,omitempty"`
	InMemory     int                 `json:"in_memory_events"`
	MemoryBytes  int64               `json:"memory_bytes"`
	Destinations []DestinationStatus `json:"destinations,omitempty"`
	NoRoute      []string            `json:"no_route,omitempty"`
	Paused       []string            `json:"paused,omitempty"`
	// BranchWaits are the reasons for which events wait after a change of branches. Copies without a
	// route are listed here, and not in NoRoute.
	BranchWaits []BranchWait `json:"branch_waits,omitempty"`
	// Failing lists the destinations that work, but not for all events.
	Failing []FailingDestination `json:"failing_destinations,omitempty"`
	// SchemaTroubles are those of a [MultiSchema].
	SchemaTroubles []SchemaTrouble `json:"schema_troubles,omitempty"`

	Counts Counts `json:"counts"`
	// Delivered are the delivered events since New by topic and type; the first of
	// them, where there are very many, the rest as [OtherTypes].
	Delivered []TypeCount `json:"delivered,omitempty"`
	// Dropped are the dropped events since New by topic and branch, bounded like Delivered.
	Dropped []DropCount `json:"dropped,omitempty"`
	// LastSettle is when a settle last committed, LastFetch when a fetch last
	// returned; zero if none has.
	LastSettle time.Time `json:"last_settle"`
	LastFetch  time.Time `json:"last_fetch"`
	// DueSince is since when there has always been something due in the lanes of
	// this relay, zero if nothing is.
	DueSince time.Time `json:"due_since"`

	PublishSeconds, FetchSeconds, SettleSeconds, CommitToAckSeconds HistogramSnapshot `json:"-"`
}

// CaptureStatus is the last check of the triggers that copy an application's rows into the outbox.
type CaptureStatus struct {
	// Uncaptured tables miss their new rows. Missed tables are captured again, but have rows that were not sent.
	Uncaptured int `json:"uncaptured_tables"`
	Missed     int `json:"missed_tables"`
	// Misfits counts the triggers that no longer fit their table, and the groups of rows that wait for that reason.
	Misfits int `json:"misfits"`
	// Unchecked is why the check is incomplete, or "".
	Unchecked string `json:"unchecked,omitempty"`
	// Failed says that the reason is an error, and not a privilege that the user lacks.
	Failed bool `json:"failed,omitempty"`
	// Losses describes the first of those tables.
	Losses []Finding `json:"-"`
}

// DestinationStatus is a destination that is paused or being probed.
type DestinationStatus struct {
	Broker   string        `json:"broker"`
	Name     string        `json:"name"`
	Branch   string        `json:"branch,omitempty"`
	State    string        `json:"state"` // paused or probing
	Since    time.Time     `json:"since"`
	Retry    time.Duration `json:"retry_in"`
	Failures int           `json:"failures"`
	Cause    string        `json:"cause"`
	// Asked says that the destination itself has asked for the wait in Retry.
	Asked bool `json:"asked,omitempty"`
}

// FailingDestination is a destination at which some events fail without a refusal, while others pass.
type FailingDestination struct {
	Broker string `json:"broker"`
	Name   string `json:"name"`
	Branch string `json:"branch,omitempty"`
	// Events were sent in the last minute or two, and Failed of them have failed.
	Events int `json:"events"`
	Failed int `json:"failed"`
	// AtFault events have been shown to cause their failures, which uses attempts. Crashing others are
	// suspected of crashing the destination.
	AtFault  int `json:"at_fault"`
	Crashing int `json:"crashing"`
	// Cause is the last failure.
	Cause string `json:"cause"`
}

// Counts are totals since New.
type Counts struct {
	Delivered   int64 `json:"delivered"`
	Attempts    int64 `json:"attempts"`
	Failed      int64 `json:"failed"`
	Dead        int64 `json:"dead"`
	Held        int64 `json:"held"`
	Missed      int64 `json:"missed"`
	Fetches     int64 `json:"fetches"`
	Settles     int64 `json:"settles"`
	Wakeups     int64 `json:"wakeups"`
	Tailed      int64 `json:"tailed"`
	TailStarts  int64 `json:"tail_starts"`
	Kept        int64 `json:"kept"`
	LanesMoved  int64 `json:"lanes_moved"`
	LeaseLosses int64 `json:"lease_losses"`
	HistoryLost int64 `json:"history_lost"`
	// Dropped events are not among Delivered. Split counts the events that were replaced by copies.
	Dropped int64 `json:"dropped,omitempty"`
	Split   int64 `json:"split,omitempty"`
}

// Status asks each database's loop for its state, and the database itself for
// the counts of its tables. It never fails: what could not be had is said in
// the fields.
func (r *Relay) Status(ctx context.Context) Status {
	pumps := r.topology.Load().pumps
	s := Status{Brokers: r.Brokers(), MaxRate: r.cfg.MaxRate, ReloadFailed: r.reloadFailed.Load(), Databases: make([]DatabaseStatus, len(pumps))}
	var asking sync.WaitGroup // all at once: one that hangs would use up the others' time
	for i, p := range pumps {
		asking.Go(func() { s.Databases[i] = p.status(ctx) })
	}
	asking.Wait()
	return s
}

// status runs outside the loop.
func (p *pump) status(ctx context.Context) DatabaseStatus {
	d := DatabaseStatus{Name: p.db.Name, Read: ReadPoll, Added: p.added, OldServerEvents: p.health.onOldServer.Load()}
	d.InboxGaps = int(p.health.inboxGaps.Load())
	if p.read.tails() {
		d.Read = "poll: the database is not open"
	}
	if last := p.lastStatus.Load(); last != nil {
		d.Server, d.Instance, d.Error = last.Server, last.Instance, last.Error
		d.Destinations, d.NoRoute, d.Paused = slices.Clone(last.Destinations), slices.Clone(last.NoRoute), slices.Clone(last.Paused)
		d.Failing, d.ConflictingRelays = slices.Clone(last.Failing), last.ConflictingRelays
		d.BranchWaits = slices.Clone(last.BranchWaits)
	}
	p.metrics.describe(&d)
	if findings := p.health.findings.Load(); findings != nil {
		for _, f := range *findings {
			d.Housekeeping = append(d.Housekeeping, f.Problem)
		}
	}
	if cause := p.health.unopened.Load(); cause != nil {
		d.Error = *cause
		return d
	}
	reports := true // the relay that does the housekeeping also counts the tables
	p.loop.call(ctx, func() {
		p.describe(&d)
		reports = p.membership.ownsLane(0)
	})
	if !reports {
		return d
	}
	d.DiskBytes, d.DiskBudgetBytes = p.disk.bytes.Load(), p.db.DiskBudget
	if reporter, ok := p.db.Store.(Reporter); ok {
		if report, err := reporter.Report(p.withLimits(ctx)); err == nil {
			d.Report, d.NoRoute = new(report.WithBranches()), slices.DeleteFunc(d.NoRoute, report.lacks)
			d.BranchWaits = slices.DeleteFunc(d.BranchWaits, func(w BranchWait) bool { return w.Branch != "" && report.lacks(CopyTopic(w.Topic, w.Branch)) })
		} else if d.Error == "" {
			d.Error = safeError(err)
		}
	}
	return d
}

// describe fills in the state of the components.
func (p *pump) describe(d *DatabaseStatus) {
	m := p.membership
	d.Server, d.Error = p.connection.server.Describe, safeError(cmp.Or(p.health.err, m.err))
	if cause := p.health.vacancy.Load(); cause != nil {
		d.Error = cmp.Or(d.Error, *cause)
	}
	p.tailer.describe(d)
	d.Instance, d.Relays, d.Lanes = m.fence.Instance, m.members, m.owned.Len()
	d.ConflictingRelays = len(m.balancer.conflicts)
	if m.leaser == nil {
		d.Lanes = AllLanes.Len()
	} else if p.db.Claim != ClaimCompeting {
		d.UnownedLanes = m.unowned().Len()
	}
	d.InMemory, d.MemoryBytes = len(p.buffer.items), p.buffer.bytes+p.buffer.reserved
	d.Destinations, d.Failing = p.breaker.unavailable(), p.breaker.failing()
	d.BranchWaits = p.records.waits()
	for name, t := range p.router.topics {
		if t.route == nil && t.branch == "" {
			d.NoRoute = append(d.NoRoute, name)
		}
	}
	for paused := range p.pauses.active {
		d.Paused = append(d.Paused, paused.String())
	}
	if m.serves() { // what a standby knows is stale
		d.DueSince, d.SchemaTroubles = p.reader.dueSince, p.health.schemas
	}
}

func (p *pump) betweenClaims() {
	if p.follower.takeMove() { // no rows are kept between claims
		p.connection.reopen(resumeBackoff())
	}
	p.rerouter.step(time.Now())
	p.obedience.step(time.Now())
	var d DatabaseStatus
	p.describe(&d)
	p.lastStatus.Store(&d)
}

// Delivered returns how many events were delivered and settled since New, over
// all databases.
func (r *Relay) Delivered() int64 { return r.delivered.Load() }
