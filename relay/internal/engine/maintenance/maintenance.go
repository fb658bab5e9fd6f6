// Package maintenance owns the background work on an outbox, and runs one task at a time. It writes
// the pauses that destinations have asked for, promotes scheduled rows that are due, does the store's
// housekeeping, measures the tables and asks for floors.
//
// The owner of lane 0 does the housekeeping, so that one relay cleans up at a time.
package maintenance

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
)

// Maintenance is the background work of one run.
type Maintenance struct {
	*env.Env
	store  *adapter.Store
	lease  *membership.Lease
	pauses *destinations.Pauses
	poller *poll.Poller
	disk   *DiskGauge

	running       bool
	promote       bool
	nextPromotion time.Time
	nextKeep      time.Time
	futile        int  // promotions in a row that have moved no row
	stoodIn       bool // the last housekeeping was done without lane 0

	delay      []selfreport.Remark // of the last housekeeping
	holders    []string            // of the rows that the last promotion has left out
	promotedAt time.Time
}

// New returns the maintenance of a store.
func New(store *adapter.Store, lease *membership.Lease, pauses *destinations.Pauses, poller *poll.Poller, disk *DiskGauge) *Maintenance {
	return &Maintenance{Env: lease.Env, store: store, lease: lease, pauses: pauses, poller: poller, disk: disk}
}

// Running reports whether a task is in flight.
func (m *Maintenance) Running() bool { return m.running }

const (
	promoteRows = 1000
	futileRest  = 25 * time.Millisecond
	keepEvery   = 10 * time.Second
)

// The kinds of work for [env.Health]. Housekeeping checks more than the other tasks do, such as that all
// tables exist, so their success does not end its error.
const (
	housekeeping = "housekeeping"
	otherTask    = "maintenance"
)

// Reset forgets the task in flight, after a change of the server.
func (m *Maintenance) Reset() {
	m.running, m.promote, m.nextKeep, m.stoodIn = false, false, time.Time{}, false
}

// PromoteSoon is told that scheduled rows are due.
func (m *Maintenance) PromoteSoon() { m.promote = true }

// Step starts the most urgent task that is due.
func (m *Maintenance) Step(now time.Time) {
	switch {
	case m.running || m.Loop.Stopping():
	case !m.lease.Serves():
		m.StepHousekeeping(now)
	case m.pauses.Requested():
		write := m.pauses.TakeRequested()
		m.run(otherTask, func(ctx context.Context) (func(), error) {
			return func() { m.poller.ReadAgain(cadence.FetchAwaited) }, write(ctx)
		})
	case m.promote && m.Loop.Reached(m.nextPromotion, now):
		m.promote = false
		m.run(otherTask, func(ctx context.Context) (func(), error) {
			promoted, err := m.store.Promote(ctx, promoteRows)
			return func() {
				m.holders, m.promotedAt = slices.Compact(slices.Sorted(slices.Values(promoted.Holders))), time.Now()
				m.poller.ReadAgain(cadence.RowsAdded)
				m.promote = promoted.Rows == promoteRows
				m.pacePromotions(promoted.Rows)
			}, err
		})
	case m.Loop.Reached(m.nextKeep, now):
		m.StepHousekeeping(now)
	default:
		m.stepFloors(now)
	}
}

// pacePromotions spaces those that keep moving nothing, because a locked row stays due.
func (m *Maintenance) pacePromotions(promoted int) {
	if promoted > 0 {
		m.futile = 0
		return
	}
	m.nextPromotion = time.Now().Add(time.Duration(min(m.futile, 10)) * futileRest)
	m.futile++
}

// StepHousekeeping starts a piece of housekeeping, if that is due and this relay's task.
func (m *Maintenance) StepHousekeeping(now time.Time) {
	if m.running {
		return
	}
	standsIn := m.lease.StandsIn(now)
	if m.stoodIn && !standsIn { // it may never do housekeeping again, so nothing else would clear these
		m.stoodIn = false
		m.Health.NoteFindings(nil)
		m.Health.Succeeded(housekeeping)
	}
	if !m.lease.Serves() && !standsIn || !m.Loop.Reached(m.nextKeep, now) {
		return
	}
	m.nextKeep, m.stoodIn = now.Add(backoff.JitterDown(keepEvery)), standsIn
	if !m.lease.OwnsLane(0) && !standsIn {
		m.Health.NoteFindings(nil)
		return
	}
	if m.Loop.IsDrain() { // a Drain ends between two pieces, however long they take
		m.nextKeep = m.nextKeep.Add(eventloop.MaintenanceTimeout)
	}
	m.run(housekeeping, func(ctx context.Context) (func(), error) {
		m.disk.measure(ctx) // also if housekeeping fails, because the tables grow then
		kept, err := m.store.Keep(ctx)
		var delay []selfreport.Remark
		if errclass.IsDelay(err) || errclass.IsNoSpace(err) { // if that is an outage, fetches and renewals report it
			f := driver.Finding{Problem: "the clean-up is delayed: " + errclass.SafeError(err), Hint: errclass.HintOf(err)}
			delay = []selfreport.Remark{{Problem: f.Problem, Hint: errclass.CleanText(f.Hint, errclass.MaxErrorBytes), Urgent: errclass.IsNoSpace(err)}}
			kept.Findings, err = append(kept.Findings, f), nil
		}
		return func() {
			m.delay = delay
			m.Health.Succeeded(otherTask) // it may never run again
			m.Metrics.Kept.Add(kept.Removed)
			m.Health.NoteFindings(kept.Findings)
			if kept.More {
				m.nextKeep = time.Now().Add(100 * time.Millisecond)
			}
		}, err
	})
}

// Remarks reports a delay of the clean-up, while that is this relay's task.
func (m *Maintenance) Remarks() []selfreport.Remark {
	if !m.lease.OwnsLane(0) && !m.stoodIn {
		return nil
	}
	return m.delay
}

// Locks names the sessions that keep scheduled rows from being promoted. Such rows stay due, so
// they are gone if no promotion has followed.
func (m *Maintenance) Locks(now time.Time) (all []selfreport.Lock) {
	if now.Sub(m.promotedAt) > keepEvery {
		return nil
	}
	for _, holder := range m.holders {
		all = append(all, selfreport.Lock{Holder: holder})
	}
	return all
}

func (m *Maintenance) stepFloors(now time.Time) {
	at, wanted := m.poller.Floors().NextRequest()
	if m.store.Floorer == nil || !wanted || !m.Loop.Reached(at, now) {
		return
	}
	q, proven := m.poller.Floors().Request(m.lease.LanesToFetch(), m.lease.Readers(), now)
	asksFirst := m.store.FloorAdviser != nil && !m.poller.Floors().InUse()
	m.run(otherTask, func(ctx context.Context) (func(), error) {
		if asksFirst { // fetches are also slow on a busy machine
			needed, err := m.store.FloorAdviser.NeedsFloors(ctx)
			if err != nil || !needed {
				return m.poller.Floors().Needless, err
			}
		}
		lowest, upTo, err := m.store.Floorer.Floors(ctx, q)
		return func() { proven(lowest, upTo) }, err
	})
}

// run starts a task. If the task succeeds, the loop calls the function that it returns.
func (m *Maintenance) run(work string, task func(context.Context) (func(), error)) {
	m.running = true
	m.Loop.Query(eventloop.MaintenanceTimeout, func(ctx context.Context) func() {
		then, err := task(ctx)
		return func() {
			m.running = false
			m.Health.Note(work, err)
			if err == nil {
				then()
			}
		}
	})
}
