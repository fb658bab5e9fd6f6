package membership

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/liveness"
	"github.com/postrider/postrider/relay/internal/spec"
)

// Membership owns this relay's lease and its lanes, the 256 virtual partitions of the keys.
//
//	absent ──Join──► standing by ──Claim──► serving ──Release──► standing by
//	   ▲                                       │
//	   └────────── ErrLeaseLost, Leave ────────┘
//
// Leases avoid duplicates. The order of events does not rest on them, but on held keys
// (heldkeys.go), and holds even if two relays believe that they own a lane.
//
// The database decides who owns a lane, and whether the fencing token of a write is current.
// The process decides whether another relay is dead (package liveness).
//
//	failure                     what happens
//	relay killed                a peer evicts it when its session is gone or its lease is over,
//	                            claims its lanes and starts slowly
//	relay paused (SIGSTOP)      the same; when it resumes, its lease has expired by its own
//	                            clock, so it sends nothing, and its next renewal fails
//	database unavailable        each relay stops sending before its lease expires, and then
//	                            cancels its batches; the outage counts against no heartbeat
//	database fails over         each relay renews the same lease on the new server
//	a batch never returns       the relay stops renewing after three publish timeouts
//	two relays evict one        the row is locked and checked, so one of them does it
//	slow claim meets a renewal  both name epochs, so the later one finds no row
type Membership struct {
	*env.Env
	Events     laneEvents
	Connection *env.Connection
	Detector   *liveness.Detector
	Attendance *sessionWatch
	Balancer   *Balancer
	Leaser     driver.Leaser // nil if the store has no leases

	Fence     driver.Fence
	Joined    bool
	Term      uint64 // rises when a lease ends or the server changes, which makes older results stale
	Busy      bool   // a statement about the lease is in flight
	Err       error  // of the last such statement
	nextRenew time.Time
	GoodUntil time.Time // by the monotonic clock
	tenure    leaseDeadline

	Members     []driver.Member // this relay first
	Owned       driver.Lanes
	releasing   driver.Lanes // still ours in the table, but no longer fetched
	nextRelease time.Time
	Vacancy     orphanLanes
	vacantSince time.Time // since when no relay has owned lane 0; zero while one does
}

// laneEvents connect the membership to the rest of the pump. They are called synchronously.
type laneEvents interface {
	// LanesGained says whether the relay owned no lanes before, and whether the new lanes may
	// come from a relay that crashed.
	LanesGained(first, afterCrash bool)
	// LanesLost is called for lanes that are lost or about to be released.
	LanesLost(driver.Lanes)
	LeaseLost()
	// LeaseRevived is called when a lease that had expired is renewed, because nobody has evicted it.
	LeaseRevived()
	// IdleLanes returns those of the lanes that have no row whose outcome is worth waiting for.
	IdleLanes(lanes driver.Lanes, now time.Time) driver.Lanes
	// Renewal returns the lines for [Leaser].Renew, or false if the lease must not be renewed.
	Renewal(now time.Time) (lines []string, ok bool)
	// Heard follows each renewal, and each statement about the lease that failed. It reports whether
	// this relay may soon have news for the others.
	Heard(now time.Time) (hurry bool)
	// FailingLanes returns [laneState].failing.
	FailingLanes() driver.Lanes
}

const releaseEvery = 5 * time.Millisecond

// Serves reports whether this relay may fetch at all.
func (m *Membership) Serves() bool {
	return !m.Connection.Reopening && (m.Leaser == nil || m.Owned != driver.Lanes{})
}

// MayPublish reports whether enough of the lease is left to send a batch: the publish timeout,
// or half a lease if that is less.
func (m *Membership) MayPublish(now time.Time) bool {
	return m.Leaser == nil || m.GoodUntil.Sub(now) >= min(m.Cfg.PublishTimeout, m.Cfg.Lease/2)
}

// PublishContext ends when the lease expires, or when a stop cancels the batches in flight.
func (m *Membership) PublishContext() context.Context {
	if m.tenure.ctx == nil {
		return m.Loop.PublishCtx
	}
	return m.tenure.ctx
}

// LanesToFetch returns nil for all lanes.
func (m *Membership) LanesToFetch() *driver.Lanes {
	if lanes := m.Owned.Minus(m.releasing); m.Leaser != nil && lanes != driver.AllLanes {
		return new(lanes)
	}
	return nil
}

func (m *Membership) OwnsLane(lane uint8) bool {
	return m.Leaser == nil || m.Owned.Has(lane) && !m.releasing.Has(lane)
}

// Decides reports whether this relay may blame a row that it has sent in some term. Once the lease
// is lost or the lane released, that is for the lane's new owner.
func (m *Membership) Decides(r *driver.Row, term uint64) bool {
	return term == m.Term && (m.Leaser == nil || m.Owned.Has(driver.LaneOf(r.Key.Key, r.EventID)))
}

func (m *Membership) OwnsRow(r *driver.Row) bool {
	return m.OwnsLane(driver.LaneOf(r.Key.Key, r.EventID))
}

// KeptOut reports whether relays of another claim mode serve the outbox.
func (m *Membership) KeptOut() bool { return errors.Is(m.Err, errclass.ErrClaimMode) }

// StandsIn reports whether this relay does the housekeeping because lane 0 has had no owner
// for a whole lease. That happens when the lane's row was deleted and cannot be
// restored. The relay with the lowest instance name stands in.
func (m *Membership) StandsIn(now time.Time) bool {
	if m.Loop.Once || m.Connection.Reopening || len(m.Members) == 0 || m.vacantSince.IsZero() || now.Sub(m.vacantSince) < m.Cfg.Lease {
		return false
	}
	return !slices.ContainsFunc(m.Members, func(other driver.Member) bool { return other.Instance < m.Fence.Instance })
}

func (m *Membership) RenewSoon() { m.nextRenew = time.Now() }

func (m *Membership) Tick() time.Duration { return m.Cfg.Lease / liveness.RenewalsPerLease }

func (m *Membership) Step(now time.Time) {
	if m.Attendance.interrupted(m.Members, now) {
		m.nextRenew = now
	}
	switch {
	case m.Leaser == nil || m.Busy || m.Connection.Reopening:
	case !m.Loop.Reached(m.nextRenew, now):
		if m.releaseIdle(now); !m.Busy && m.Attendance.due(m.Members, now) {
			m.watch(now)
		}
	case m.Joined:
		m.renew(now)
	case !m.Loop.Stopping:
		m.join(now)
	}
}

// watch attends between two renewals. Its errors are left to the next renewal to report.
func (m *Membership) watch(now time.Time) {
	m.Busy = true
	attend, fence, term := m.Attendance.prepare(m.Members, now), m.Fence, m.Term
	m.Loop.Statement(m.Tick(), func(ctx context.Context) func() {
		result := attend(ctx, fence)
		return func() {
			if m.Term != term {
				return
			}
			if m.Busy = false; result() {
				m.RenewSoon()
			}
		}
	})
}

// write runs a statement about the lease. It calls then unless the lease has ended meanwhile.
func (m *Membership) write(statement func(context.Context, driver.Fence) error, then func(error)) {
	sent := time.Now()
	m.Busy = true
	fence, term := m.Fence, m.Term
	m.Loop.Statement(m.Cfg.Lease/2, func(ctx context.Context) func() {
		err := statement(ctx, fence)
		return func() {
			if m.Term != term {
				return
			}
			m.Busy = false
			switch err = m.Loop.Timeouts.LeaseReturned(sent, err); {
			case errors.Is(err, errclass.ErrLeaseLost) && m.Joined:
				m.Lose()
				return
			case err != nil && m.Err == nil:
				m.Log.Warn("lease not written", "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
			case err == nil && m.Err != nil:
				m.Log.Info("lease written again")
			}
			m.Health.Leased.Store(err == nil)
			if m.Err = err; err != nil {
				m.Events.Heard(time.Now())
			}
			then(err)
		}
	})
}

func (m *Membership) join(now time.Time) {
	// The name is new for each lease, so a restarted relay never takes its old lease for its own.
	self := driver.Member{Fence: driver.Fence{Instance: outbox.NewID().String()}, Host: m.Cfg.Host, Version: m.Cfg.Version, Claim: m.DB.Claim}
	var fence driver.Fence
	m.write(func(ctx context.Context, _ driver.Fence) (err error) {
		fence, err = m.Leaser.Join(ctx, self)
		return err
	}, func(err error) {
		if err != nil {
			m.nextRenew = now.Add(min(m.Tick()/2, backoff.ResumeWithin))
			return
		}
		m.Joined, m.Fence, m.nextRenew = true, fence, now // the first renewal tells who else is here
	})
}

func (m *Membership) renew(now time.Time) {
	m.nextRenew = now.Add(m.Tick())
	lines, ok := m.Events.Renewal(now)
	if !ok {
		m.Log.Error("publish overdue, lease not renewed", "timeout", m.Cfg.PublishTimeout)
		return
	}
	var members []driver.Member
	var attended func() bool
	attend := m.Attendance.prepare(m.Members, now)
	m.write(func(ctx context.Context, fence driver.Fence) (err error) {
		attended = attend(ctx, fence)
		members, err = m.Leaser.Renew(ctx, fence, lines)
		return err
	}, func(err error) {
		if attended(); err != nil {
			m.Attendance.failed(now)
			m.nextRenew = now.Add(min(m.Tick()/4, backoff.ResumeWithin))
			return
		}
		if m.Owned != (driver.Lanes{}) && !time.Now().Before(m.GoodUntil) {
			m.Events.LeaseRevived()
		}
		m.GoodUntil = now.Add(m.Cfg.Lease)
		m.tenure.extend(m.Loop.PublishCtx, m.GoodUntil)
		m.renewed(members, time.Now())
	})
}

// renewed takes in who owns which lanes, and then evicts, claims or releases.
func (m *Membership) renewed(members []driver.Member, now time.Time) {
	alive, reports := allVitals(members), make([]selfreport.Report, len(members))
	for i := range members {
		_, encoded := selfreport.Detach(members[i].Unreachable)
		reports[i] = selfreport.Decode(encoded)
		alive[i].Lease = leaseOf(reports[i], m.Cfg)
		members[i].Unreachable, members[i].Read = CutRead(members[i].Unreachable)
	}
	if m.Members = members; len(members) == 0 {
		return
	}
	if slices.ContainsFunc(members, func(other driver.Member) bool { return other.Lanes.Has(0) }) {
		m.vacantSince = time.Time{}
	} else if m.vacantSince.IsZero() {
		m.vacantSince = now
	}
	if m.Vacancy.renewed(members); m.DB.Claim != spec.ClaimCompeting { // competing claims need no lane
		m.Health.NoteVacancy(m.Vacancy.Err)
	}
	if m.setOwned(members[0].Lanes); m.Loop.Stopping {
		return
	}
	dead, lookAgain := m.Detector.Look(alive[1:], now)
	m.Balancer.hear(members, reports, now)
	m.standBy()
	defer func() { // after the plan
		if m.Events.Heard(now) {
			m.nextRenew = backoff.Earliest(m.nextRenew, now.Add(hurriedRenewal))
		}
	}()
	if m.nextRenew = backoff.Earliest(m.nextRenew, lookAgain); dead >= 0 {
		m.evict(members[1+dead])
		return
	}
	claim, giveUp, next := m.Balancer.plan(laneState{
		free: m.Unowned(), owned: m.Owned, releasing: m.releasing, failing: m.Events.FailingLanes(), shared: len(members) > 1,
	}, now)
	m.nextRenew = backoff.Earliest(m.nextRenew, now.Add(next))
	m.giveUp(giveUp)
	if claim != (driver.Lanes{}) {
		m.claim(claim)
	}
}

func (m *Membership) giveUp(lanes driver.Lanes) {
	if lanes != (driver.Lanes{}) {
		m.releasing, m.nextRelease = m.releasing.Union(lanes), time.Time{}
		m.Events.LanesLost(lanes)
	}
}

// standBy gives up all lanes if this relay must not deliver.
func (m *Membership) standBy() {
	if m.Balancer.StandsBy() {
		m.giveUp(m.Owned.Minus(m.releasing))
	}
}

// Rerouted is told of a reload before its routes are used.
func (m *Membership) Rerouted(now time.Time) {
	m.Balancer.rerouted()
	m.standBy()
	m.RenewSoon()
	m.Loop.WakeBy(now)
}

// Unowned returns the lanes that no relay is known to own. It returns none before the first renewal.
func (m *Membership) Unowned() driver.Lanes {
	if len(m.Members) == 0 {
		return driver.Lanes{}
	}
	free := driver.AllLanes.Minus(m.Owned)
	for _, other := range m.Members[1:] {
		free = free.Minus(other.Lanes)
	}
	return free
}

// vitals returns what the detector needs to know of a relay.
func vitals(m driver.Member) liveness.Member {
	return liveness.Member{Instance: m.Instance, Epoch: m.Epoch, Beat: m.Beat, HasLanes: m.Lanes != driver.Lanes{}, Silent: m.Silent}
}

func allVitals(members []driver.Member) []liveness.Member {
	all := make([]liveness.Member, len(members))
	for i, m := range members {
		all[i] = vitals(m)
	}
	return all
}

func (m *Membership) setOwned(lanes driver.Lanes) {
	before := m.Owned
	m.Owned = lanes
	if gained := lanes.Minus(before).Len(); gained > 0 {
		m.Metrics.LanesMoved.Add(int64(gained))
		m.Log.Info("lanes gained", "lanes", gained, "owned", lanes.Len())
		m.Events.LanesGained(before == driver.Lanes{}, m.Detector.TakeCrash())
	}
	if lost := before.Minus(lanes); lost != (driver.Lanes{}) {
		m.releasing = m.releasing.Minus(lost)
		m.Events.LanesLost(lost)
		m.Health.Forget()
	}
}

func (m *Membership) evict(dead driver.Member) {
	var done bool
	m.write(func(ctx context.Context, fence driver.Fence) (err error) {
		done, err = m.Leaser.Evict(ctx, fence, dead)
		return err
	}, func(err error) {
		if done {
			m.Log.Warn("relay taken as dead", "instance", dead.Instance, "host", dead.Host, "lanes", dead.Lanes.Len())
			m.Detector.Evicted(vitals(dead))
		}
		if err == nil {
			m.Detector.Forget(dead.Instance)
			m.RenewSoon() // its lanes are free
		}
	})
}

func (m *Membership) claim(lanes driver.Lanes) {
	var got, free driver.Lanes
	var restoreErr error
	allOrNone, restore := !m.Connection.Server.Lanes, m.Vacancy.overlaps(lanes)
	m.write(func(ctx context.Context, fence driver.Fence) (err error) {
		if restore {
			restoreErr = restoreLanes(ctx, m.Leaser)
		}
		got, err = m.Leaser.Claim(ctx, fence, lanes)
		if free = got; err == nil && allOrNone && got != driver.AllLanes && got != (driver.Lanes{}) { // two relays raced
			got, err = driver.Lanes{}, m.Leaser.Release(ctx, fence, got)
		}
		return err
	}, func(err error) {
		if err == nil {
			if restore {
				m.Vacancy.restored(restoreErr)
			}
			if m.Vacancy.claimed(lanes, free); restore && !m.Vacancy.tried {
				m.Log.Warn("missing lanes restored")
			}
			m.setOwned(m.Owned.Union(got))
			m.standBy() // after a reload during the claim
		}
	})
}

// releaseIdle releases those of the lanes to be given up that are idle.
func (m *Membership) releaseIdle(now time.Time) {
	if m.releasing == (driver.Lanes{}) || !m.Loop.Reached(m.nextRelease, now) {
		return
	}
	m.nextRelease = now.Add(releaseEvery)
	idle := m.Events.IdleLanes(m.releasing, now)
	if idle == (driver.Lanes{}) {
		m.Loop.WakeBy(m.nextRelease)
		return
	}
	m.write(func(ctx context.Context, fence driver.Fence) error {
		return m.Leaser.Release(ctx, fence, idle)
	}, func(err error) {
		if err == nil { // otherwise they are still ours, and it is tried again
			m.Log.Info("lanes released", "lanes", idle.Len())
			m.Owned, m.releasing = m.Owned.Minus(idle), m.releasing.Minus(idle)
			m.Health.Forget()
		}
	})
}

// Lose is called when another relay has evicted this one. Events in flight that the broker
// accepts are still settled, because their delivery is a fact.
func (m *Membership) Lose() {
	if !m.Joined {
		return
	}
	m.Log.Warn("lease lost", "instance", m.Fence.Instance)
	m.Metrics.LeaseLosses.Add(1)
	if now := time.Now(); len(m.Members) > 0 && m.Members[0].Attends && now.Before(m.GoodUntil) {
		m.Attendance.evictedEarly(now)
	}
	m.Joined, m.Fence = false, driver.Fence{}
	m.endTerm()
	m.Health.Forget()
	m.Events.LeaseLost()
}

// endTerm forgets what the renewals have told.
func (m *Membership) endTerm() {
	m.Term++
	m.Busy, m.GoodUntil, m.tenure = false, time.Time{}, leaseDeadline{} // no later lease extends the batches in flight
	m.Owned, m.releasing, m.Members = driver.Lanes{}, driver.Lanes{}, nil
	m.Balancer.forget()
	m.RenewSoon()
}

// ServerChanged stops serving until a renewal tells what this relay owns on the new server. The
// fencing token is kept: a promoted standby has the lease row too, and the lanes of an abandoned
// row would lie idle for a lease. If the row is missing, the renewal fails and the relay joins.
func (m *Membership) ServerChanged() {
	m.vacantSince = time.Time{}
	if m.Joined {
		m.endTerm()
	}
}

// Leave gives up the lease at the end of a run.
func (m *Membership) Leave(ctx context.Context) {
	if !m.Joined {
		return
	}
	within := m.Cfg.Lease / 2
	if !m.Loop.StopBy.IsZero() {
		within = min(within, max(eventloop.GracePeriod/2, time.Until(m.Loop.StopBy)))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within)
	defer cancel()
	if err := m.Leaser.Leave(ctx, m.Fence); err != nil {
		m.Log.Warn("lanes not released", "error", errclass.SafeError(err))
	}
}

// WithRead appends how this relay reads to the lines of a renewal. The line is ASCII, so
// that no database encoding can fail the renewal. It shares the lease's column unreachable,
// because a new column would need a migration.
func WithRead(lines []string, state string) []string {
	if state == spec.ReadPoll {
		return lines
	}
	return append(lines, readMark+strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, state))
}

// CutRead takes apart the lines that a relay gave to [Leaser].Renew: the destinations that it
// cannot reach, and how it reads, as [DatabaseStatus].Read says it.
func CutRead(lines []string) (unreachable []string, read string) {
	lines, _ = selfreport.Detach(lines)
	if n := len(lines) - 1; n >= 0 && strings.HasPrefix(lines[n], readMark) {
		return lines[:n], lines[n][len(readMark):]
	}
	return lines, spec.ReadPoll
}

// readMark begins the line of a renewal that says how its relay reads.
const readMark = "="

// leaseOf returns how long the relay with this report may be silent. An older relay does not announce
// its lease. Unless it reports a short one, it has at least twice the publish timeout.
func leaseOf(report selfreport.Report, cfg *spec.Config) time.Duration {
	switch {
	case report.Fleet != nil:
		return time.Duration(report.Fleet.LeaseMillis) * time.Millisecond
	case report.ShortLease:
		return cfg.Lease
	}
	return 2 * cfg.PublishTimeout
}
