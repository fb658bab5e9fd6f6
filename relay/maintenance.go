package relay

import (
	"context"
	"time"
)

// maintenance owns the background work of a pump, and runs one task at a time. It writes
// pauses, promotes scheduled rows that are due, does the store's housekeeping and asks for floors.
//
// The owner of lane 0 does the housekeeping, so that one relay cleans up at a time.
type maintenance struct {
	*env
	membership *membership
	pauses     *pauses
	poller     *poller
	changes    *changes
	floors     *floors
	disk       *diskGauge

	running  bool
	promote  bool
	nextKeep time.Time
	stoodIn  bool // the last housekeeping was done without lane 0
}

const (
	promoteRows        = 1000
	keepEvery          = 10 * time.Second
	maintenanceTimeout = 30 * time.Second
)

// The kinds of work for [health]. Housekeeping checks more than the other tasks do, such as that all
// tables exist, so their success does not end its error.
const (
	housekeeping = "housekeeping"
	otherTask    = "maintenance"
)

func (m *maintenance) reset() {
	m.running, m.promote, m.nextKeep, m.stoodIn = false, false, time.Time{}, false
}

func (m *maintenance) promoteSoon() { m.promote = true }

func (m *maintenance) step(now time.Time) {
	switch {
	case m.running || m.loop.stopping:
	case !m.membership.serves():
		m.stepHousekeeping(now)
	case len(m.pauses.requested) > 0:
		write := m.pauses.takeRequested()
		m.run(otherTask, func(ctx context.Context) (func(), error) { return m.poller.fetchSoon, write(ctx) })
	case m.promote:
		m.promote = false
		m.run(otherTask, func(ctx context.Context) (func(), error) {
			n, err := m.db.Store.Promote(ctx, promoteRows)
			return func() {
				m.changes.note()
				m.poller.fetchWithinBudget()
				m.promote = n == promoteRows
			}, err
		})
	case m.loop.reached(m.nextKeep, now):
		m.stepHousekeeping(now)
	default:
		m.stepFloors(now)
	}
}

// stepHousekeeping starts a piece of housekeeping, if that is due and this relay's task.
func (m *maintenance) stepHousekeeping(now time.Time) {
	if m.running {
		return
	}
	standsIn := m.membership.standsIn(now)
	if m.stoodIn && !standsIn { // it may never do housekeeping again, so nothing else would clear these
		m.stoodIn = false
		m.health.noteFindings(nil)
		m.health.succeeded(housekeeping)
	}
	if !m.membership.serves() && !standsIn || !m.loop.reached(m.nextKeep, now) {
		return
	}
	m.nextKeep, m.stoodIn = now.Add(jitter(keepEvery)), standsIn
	if !m.membership.ownsLane(0) && !standsIn {
		m.health.noteFindings(nil)
		return
	}
	if m.loop.once { // a Drain ends between two pieces, however long they take
		m.nextKeep = m.nextKeep.Add(maintenanceTimeout)
	}
	m.run(housekeeping, func(ctx context.Context) (func(), error) {
		m.disk.measure(ctx) // also if housekeeping fails, because the tables grow then
		kept, err := m.db.Store.Keep(ctx)
		return func() {
			m.health.succeeded(otherTask) // it may never run again
			m.metrics.kept.Add(kept.Removed)
			m.health.noteFindings(kept.Findings)
			if kept.More {
				m.nextKeep = time.Now().Add(100 * time.Millisecond)
			}
		}, err
	})
}

func (m *maintenance) stepFloors(now time.Time) {
	store, ok := m.db.Store.(Floorer)
	if !ok || !m.floors.slow || !m.loop.reached(m.floors.nextAsk, now) {
		return
	}
	q, proven := m.floors.request(m.membership.lanesToFetch(), m.poller.budget.relays(), now)
	m.run(otherTask, func(ctx context.Context) (func(), error) {
		lowest, upTo, err := store.Floors(ctx, q)
		return func() { proven(lowest, upTo) }, err
	})
}

// run starts a task. If the task succeeds, the loop calls the function that it returns.
func (m *maintenance) run(work string, task func(context.Context) (func(), error)) {
	m.running = true
	m.loop.query(maintenanceTimeout, func(ctx context.Context) func() {
		then, err := task(ctx)
		return func() {
			m.running = false
			if m.health.note(work, err); err == nil {
				then()
			}
		}
	})
}
