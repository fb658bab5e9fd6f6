package engine

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/naming"
	"github.com/postrider/postrider/relay/internal/spec"
)

// lacks reports whether a topic is known to have no pending event.
func lacks(r *driver.Report, topic string) bool {
	return !r.Estimated && !slices.ContainsFunc(r.Topics, func(t driver.TopicReport) bool { return t.Topic == topic && t.PendingEvents > 0 })
}

// Status asks each database's loop for its state, and the database itself for
// the counts of its tables. It never fails: what could not be had is said in
// the fields.
func (r *Relay) Status(ctx context.Context) spec.Status {
	pumps := r.topology.Load().pumps
	s := spec.Status{Brokers: r.Brokers(), MaxRate: r.cfg.MaxRate, ReloadFailed: r.reloadFailed.Load(), Databases: make([]spec.DatabaseStatus, len(pumps))}
	var asking sync.WaitGroup // all at once: one that hangs would use up the others' time
	for i, p := range pumps {
		asking.Go(func() { s.Databases[i] = p.status(ctx) })
	}
	asking.Wait()
	return s
}

// status runs outside the loop.
func (p *pump) status(ctx context.Context) spec.DatabaseStatus {
	d := spec.DatabaseStatus{Name: p.DB.Name, Read: spec.ReadPoll, Added: p.added, OldServerEvents: p.Health.OnOldServer.Load()}
	d.InboxGaps = int(p.Health.InboxGaps.Load())
	if p.read.Tails() {
		d.Read = "poll: the database is not open"
	}
	if last := p.lastStatus.Load(); last != nil {
		d.Server, d.Instance, d.Error = last.Server, last.Instance, last.Error
		d.Destinations, d.NoRoute, d.Paused = slices.Clone(last.Destinations), slices.Clone(last.NoRoute), slices.Clone(last.Paused)
		d.Failing, d.ConflictingRelays = slices.Clone(last.Failing), last.ConflictingRelays
		d.BranchWaits = slices.Clone(last.BranchWaits)
	}
	p.Metrics.Describe(&d)
	if findings := p.Health.Findings.Load(); findings != nil {
		for _, f := range *findings {
			d.Housekeeping = append(d.Housekeeping, f.Problem)
		}
	}
	if cause := p.Health.Unopened.Load(); cause != nil {
		d.Error = *cause
		return d
	}
	reports := true // the relay that does the housekeeping also counts the tables
	p.Loop.Call(ctx, func() {
		p.describe(&d)
		reports = p.membership.OwnsLane(0)
	})
	if !reports {
		return d
	}
	d.DiskBytes, d.DiskBudgetBytes = p.disk.Bytes.Load(), p.DB.DiskBudget
	if reporter, ok := p.DB.Store.(driver.Reporter); ok {
		if report, err := reporter.Report(p.withLimits(ctx)); err == nil {
			d.Report, d.NoRoute = new(report.WithBranches()), slices.DeleteFunc(d.NoRoute, func(t string) bool { return lacks(&report, t) })
			d.BranchWaits = slices.DeleteFunc(d.BranchWaits, func(w spec.BranchWait) bool {
				return w.Branch != "" && lacks(&report, naming.CopyTopic(w.Topic, w.Branch))
			})
		} else if d.Error == "" {
			d.Error = errclass.SafeError(err)
		}
	}
	return d
}

// describe fills in the state of the components.
func (p *pump) describe(d *spec.DatabaseStatus) {
	m := p.membership
	d.Server, d.Error = p.connection.Server.Describe, errclass.SafeError(cmp.Or(p.Health.Err, m.Err))
	if cause := p.Health.Vacancy.Load(); cause != nil {
		d.Error = cmp.Or(d.Error, *cause)
	}
	p.tailer.Describe(d)
	d.Instance, d.Relays, d.Lanes = m.Fence.Instance, m.Members, m.Owned.Len()
	d.ConflictingRelays = len(m.Balancer.Conflicts)
	if m.Leaser == nil {
		d.Lanes = driver.AllLanes.Len()
	} else if p.DB.Claim != spec.ClaimCompeting {
		d.UnownedLanes = m.Unowned().Len()
	}
	d.InMemory, d.MemoryBytes = len(p.buffer.Items), p.buffer.Bytes+p.buffer.Reserved
	d.Destinations, d.Failing = p.breaker.Unavailable(), p.breaker.Failing()
	d.BranchWaits = p.records.Waits()
	for name, t := range p.router.Topics {
		if t.Route == nil && t.Branch == "" {
			d.NoRoute = append(d.NoRoute, name)
		}
	}
	for paused := range p.pauses.Active {
		d.Paused = append(d.Paused, paused.String())
	}
	if m.Serves() { // what a standby knows is stale
		d.DueSince, d.SchemaTroubles = p.reader.DueSince, p.Health.Schemas
	}
}

func (p *pump) BetweenClaims() {
	if p.follower.TakeMove() { // no rows are kept between claims
		p.connection.Reopen(env.ResumeBackoff())
	}
	p.rerouter.step(time.Now())
	p.obedience.step(time.Now())
	var d spec.DatabaseStatus
	p.describe(&d)
	p.lastStatus.Store(&d)
}

// Delivered returns how many events were delivered and settled since New, over
// all databases.
func (r *Relay) Delivered() int64 { return r.delivered.Load() }
