package settle

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// Maintenance owns the background work of a pump, and runs one task at a time. It writes
// Pauses, promotes scheduled rows that are due, does the store's housekeeping and asks for floors.
//
// The owner of lane 0 does the housekeeping, so that one relay cleans up at a time.
type Maintenance struct {
	*env.Env
	Membership *membership.Membership
	Pauses     *destinations.Pauses
	Poller     *poll.Poller
	Changes    *buffer.Changes
	Floors     *poll.Floors
	Disk       *DiskGauge

	Running  bool
	promote  bool
	nextKeep time.Time
	stoodIn  bool // the last housekeeping was done without lane 0
}

const (
	PromoteRows        = 1000
	keepEvery          = 10 * time.Second
	MaintenanceTimeout = 30 * time.Second
)

// The kinds of work for [health]. Housekeeping checks more than the other tasks do, such as that all
// tables exist, so their success does not end its error.
const (
	housekeeping = "housekeeping"
	otherTask    = "maintenance"
)

func (m *Maintenance) Reset() {
	m.Running, m.promote, m.nextKeep, m.stoodIn = false, false, time.Time{}, false
}

func (m *Maintenance) PromoteSoon() { m.promote = true }

func (m *Maintenance) Step(now time.Time) {
	switch {
	case m.Running || m.Loop.Stopping:
	case !m.Membership.Serves():
		m.StepHousekeeping(now)
	case len(m.Pauses.Requested) > 0:
		write := m.Pauses.TakeRequested()
		m.run(otherTask, func(ctx context.Context) (func(), error) { return m.Poller.FetchSoon, write(ctx) })
	case m.promote:
		m.promote = false
		m.run(otherTask, func(ctx context.Context) (func(), error) {
			n, err := m.DB.Store.Promote(ctx, PromoteRows)
			return func() {
				m.Changes.Note()
				m.Poller.FetchWithinBudget()
				m.promote = n == PromoteRows
			}, err
		})
	case m.Loop.Reached(m.nextKeep, now):
		m.StepHousekeeping(now)
	default:
		m.stepFloors(now)
	}
}

// StepHousekeeping starts a piece of housekeeping, if that is due and this relay's task.
func (m *Maintenance) StepHousekeeping(now time.Time) {
	if m.Running {
		return
	}
	standsIn := m.Membership.StandsIn(now)
	if m.stoodIn && !standsIn { // it may never do housekeeping again, so nothing else would clear these
		m.stoodIn = false
		m.Health.NoteFindings(nil)
		m.Health.Succeeded(housekeeping)
	}
	if !m.Membership.Serves() && !standsIn || !m.Loop.Reached(m.nextKeep, now) {
		return
	}
	m.nextKeep, m.stoodIn = now.Add(poll.Jitter(keepEvery)), standsIn
	if !m.Membership.OwnsLane(0) && !standsIn {
		m.Health.NoteFindings(nil)
		return
	}
	if m.Loop.Once { // a Drain ends between two pieces, however long they take
		m.nextKeep = m.nextKeep.Add(MaintenanceTimeout)
	}
	m.run(housekeeping, func(ctx context.Context) (func(), error) {
		m.Disk.measure(ctx) // also if housekeeping fails, because the tables grow then
		kept, err := m.DB.Store.Keep(ctx)
		return func() {
			m.Health.Succeeded(otherTask) // it may never run again
			m.Metrics.Kept.Add(kept.Removed)
			m.Health.NoteFindings(kept.Findings)
			if kept.More {
				m.nextKeep = time.Now().Add(100 * time.Millisecond)
			}
		}, err
	})
}

func (m *Maintenance) stepFloors(now time.Time) {
	store, ok := m.DB.Store.(driver.Floorer)
	if !ok || !m.Floors.Slow || !m.Loop.Reached(m.Floors.NextAsk, now) {
		return
	}
	q, proven := m.Floors.Request(m.Membership.LanesToFetch(), m.Poller.Budget.Relays(), now)
	m.run(otherTask, func(ctx context.Context) (func(), error) {
		lowest, upTo, err := store.Floors(ctx, q)
		return func() { proven(lowest, upTo) }, err
	})
}

// run starts a task. If the task succeeds, the loop calls the function that it returns.
func (m *Maintenance) run(work string, task func(context.Context) (func(), error)) {
	m.Running = true
	m.Loop.Query(MaintenanceTimeout, func(ctx context.Context) func() {
		then, err := task(ctx)
		return func() {
			m.Running = false
			if m.Health.Note(work, err); err == nil {
				then()
			}
		}
	})
}

const (
	measureEvery = time.Minute
	// measureTime is short because other maintenance waits.
	measureTime = 5 * time.Second
)

// DiskGauge owns the last measurement of the tables. Its methods run outside the loop.
type DiskGauge struct {
	*env.Env
	Bytes    atomic.Int64 // 0 if not known
	measured atomic.Pointer[time.Time]
}

// measure compares the tables with the budget, if that is due.
func (g *DiskGauge) measure(ctx context.Context) {
	if last := g.measured.Load(); g.DB.DiskBudget <= 0 || last != nil && time.Since(*last) < measureEvery {
		return
	}
	g.measured.Store(new(time.Now()))
	soon, cancel := context.WithTimeout(ctx, measureTime)
	defer cancel()
	used, err := g.DB.Store.(driver.Sizer).DiskBytes(soon) // checked by Config.validate
	if err != nil {
		if ctx.Err() == nil {
			g.Log.Warn("disk budget not checked", "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
		}
		return
	}
	budget := g.DB.DiskBudget
	switch before := g.Bytes.Swap(used); {
	case used > budget && before <= budget:
		g.Log.Warn("over the disk budget", "bytes", used, "budget", budget,
			errclass.HintAttr("deliver the backlog, shorten retention, or raise disk_budget"))
	case used <= budget && before > budget:
		g.Log.Info("within the disk budget again", "bytes", used, "budget", budget)
	}
}
