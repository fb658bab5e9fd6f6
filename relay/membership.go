package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/internal/liveness"
)

// membership owns this relay's lease and its lanes, the 256 virtual partitions of the keys.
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
type membership struct {
	*env
	events     laneEvents
	connection *connection
	detector   *liveness.Detector
	attendance *attendance
	balancer   *balancer
	leaser     Leaser // nil if the store has no leases

	fence     Fence
	joined    bool
	term      uint64 // rises when a lease ends or the server changes, which makes older results stale
	busy      bool   // a statement about the lease is in flight
	err       error  // of the last such statement
	nextRenew time.Time
	goodUntil time.Time // by the monotonic clock
	tenure    tenure

	members     []Member // this relay first
	owned       Lanes
	releasing   Lanes // still ours in the table, but no longer fetched
	nextRelease time.Time
	vacancy     vacancy
	vacantSince time.Time // since when no relay has owned lane 0; zero while one does
}

// laneEvents connect the membership to the rest of the pump. They are called synchronously.
type laneEvents interface {
	// lanesGained says whether the relay owned no lanes before, and whether the new lanes may
	// come from a relay that crashed.
	lanesGained(first, afterCrash bool)
	// lanesLost is called for lanes that are lost or about to be released.
	lanesLost(Lanes)
	leaseLost()
	// leaseRevived is called when a lease that had expired is renewed, because nobody has evicted it.
	leaseRevived()
	// idleLanes returns those of the lanes that have no row whose outcome is worth waiting for.
	idleLanes(lanes Lanes, now time.Time) Lanes
	// renewal returns the lines for [Leaser].Renew, or false if the lease must not be renewed.
	renewal(now time.Time) (lines []string, ok bool)
	// heard follows each renewal, and each statement about the lease that failed. It reports whether
	// this relay may soon have news for the others.
	heard(now time.Time) (hurry bool)
	// failingLanes returns [laneState].failing.
	failingLanes() Lanes
}

const releaseEvery = 5 * time.Millisecond

// serves reports whether this relay may fetch at all.
func (m *membership) serves() bool {
	return !m.connection.reopening && (m.leaser == nil || m.owned != Lanes{})
}

// mayPublish reports whether enough of the lease is left to send a batch: the publish timeout,
// or half a lease if that is less.
func (m *membership) mayPublish(now time.Time) bool {
	return m.leaser == nil || m.goodUntil.Sub(now) >= min(m.cfg.PublishTimeout, m.cfg.Lease/2)
}

// publishContext ends when the lease expires, or when a stop cancels the batches in flight.
func (m *membership) publishContext() context.Context {
	if m.tenure.ctx == nil {
		return m.loop.publishCtx
	}
	return m.tenure.ctx
}

// lanesToFetch returns nil for all lanes.
func (m *membership) lanesToFetch() *Lanes {
	if lanes := m.owned.Minus(m.releasing); m.leaser != nil && lanes != AllLanes {
		return new(lanes)
	}
	return nil
}

func (m *membership) ownsLane(lane uint8) bool {
	return m.leaser == nil || m.owned.Has(lane) && !m.releasing.Has(lane)
}

// decides reports whether this relay may blame a row that it has sent in some term. Once the lease
// is lost or the lane released, that is for the lane's new owner.
func (m *membership) decides(r *Row, term uint64) bool {
	return term == m.term && (m.leaser == nil || m.owned.Has(LaneOf(r.Key.Key, r.EventID)))
}

func (m *membership) ownsRow(r *Row) bool { return m.ownsLane(LaneOf(r.Key.Key, r.EventID)) }

// keptOut reports whether relays of another claim mode serve the outbox.
func (m *membership) keptOut() bool { return errors.Is(m.err, ErrClaimMode) }

// standsIn reports whether this relay does the housekeeping because lane 0 has had no owner
// for a whole lease. That happens when the lane's row was deleted and cannot be
// restored. The relay with the lowest instance name stands in.
func (m *membership) standsIn(now time.Time) bool {
	if m.loop.once || m.connection.reopening || len(m.members) == 0 || m.vacantSince.IsZero() || now.Sub(m.vacantSince) < m.cfg.Lease {
		return false
	}
	return !slices.ContainsFunc(m.members, func(other Member) bool { return other.Instance < m.fence.Instance })
}

func (m *membership) renewSoon()          { m.nextRenew = time.Now() }
func (m *membership) tick() time.Duration { return m.cfg.Lease / liveness.RenewalsPerLease }

func (m *membership) step(now time.Time) {
	if m.attendance.interrupted(m.members, now) {
		m.nextRenew = now
	}
	switch {
	case m.leaser == nil || m.busy || m.connection.reopening:
	case !m.loop.reached(m.nextRenew, now):
		if m.releaseIdle(now); !m.busy && m.attendance.due(m.members, now) {
			m.watch(now)
		}
	case m.joined:
		m.renew(now)
	case !m.loop.stopping:
		m.join(now)
	}
}

// watch attends between two renewals. Its errors are left to the next renewal to report.
func (m *membership) watch(now time.Time) {
	m.busy = true
	attend, fence, term := m.attendance.prepare(m.members, now), m.fence, m.term
	m.loop.statement(m.tick(), func(ctx context.Context) func() {
		result := attend(ctx, fence)
		return func() {
			if m.term != term {
				return
			}
			if m.busy = false; result() {
				m.renewSoon()
			}
		}
	})
}

// write runs a statement about the lease. It calls then unless the lease has ended meanwhile.
func (m *membership) write(statement func(context.Context, Fence) error, then func(error)) {
	sent := time.Now()
	m.busy = true
	fence, term := m.fence, m.term
	m.loop.statement(m.cfg.Lease/2, func(ctx context.Context) func() {
		err := statement(ctx, fence)
		return func() {
			if m.term != term {
				return
			}
			m.busy = false
			switch err = m.loop.timeouts.leaseReturned(sent, err); {
			case errors.Is(err, ErrLeaseLost) && m.joined:
				m.lose()
				return
			case err != nil && m.err == nil:
				m.log.Warn("lease not written", "error", safeError(err), hintAttr(HintOf(err)))
			case err == nil && m.err != nil:
				m.log.Info("lease written again")
			}
			m.health.leased.Store(err == nil)
			if m.err = err; err != nil {
				m.events.heard(time.Now())
			}
			then(err)
		}
	})
}

func (m *membership) join(now time.Time) {
	// The name is new for each lease, so a restarted relay never takes its old lease for its own.
	self := Member{Fence: Fence{Instance: outbox.NewID().String()}, Host: m.cfg.Host, Version: m.cfg.Version, Claim: m.db.Claim}
	var fence Fence
	m.write(func(ctx context.Context, _ Fence) (err error) {
		fence, err = m.leaser.Join(ctx, self)
		return err
	}, func(err error) {
		if err != nil {
			m.nextRenew = now.Add(min(m.tick()/2, resumeWithin))
			return
		}
		m.joined, m.fence, m.nextRenew = true, fence, now // the first renewal tells who else is here
	})
}

func (m *membership) renew(now time.Time) {
	m.nextRenew = now.Add(m.tick())
	lines, ok := m.events.renewal(now)
	if !ok {
		m.log.Error("publish overdue, lease not renewed", "timeout", m.cfg.PublishTimeout)
		return
	}
	var members []Member
	var attended func() bool
	attend := m.attendance.prepare(m.members, now)
	m.write(func(ctx context.Context, fence Fence) (err error) {
		attended = attend(ctx, fence)
		members, err = m.leaser.Renew(ctx, fence, lines)
		return err
	}, func(err error) {
		if attended(); err != nil {
			m.attendance.failed(now)
			m.nextRenew = now.Add(min(m.tick()/4, resumeWithin))
			return
		}
		if m.owned != (Lanes{}) && !time.Now().Before(m.goodUntil) {
			m.events.leaseRevived()
		}
		m.goodUntil = now.Add(m.cfg.Lease)
		m.tenure.extend(m.loop.publishCtx, m.goodUntil)
		m.renewed(members, time.Now())
	})
}

// renewed takes in who owns which lanes, and then evicts, claims or releases.
func (m *membership) renewed(members []Member, now time.Time) {
	alive, reports := allVitals(members), make([]selfreport.Report, len(members))
	for i := range members {
		_, encoded := selfreport.Detach(members[i].Unreachable)
		reports[i] = selfreport.Decode(encoded)
		alive[i].Lease = leaseOf(reports[i], m.cfg)
		members[i].Unreachable, members[i].Read = CutRead(members[i].Unreachable)
	}
	if m.members = members; len(members) == 0 {
		return
	}
	if slices.ContainsFunc(members, func(other Member) bool { return other.Lanes.Has(0) }) {
		m.vacantSince = time.Time{}
	} else if m.vacantSince.IsZero() {
		m.vacantSince = now
	}
	if m.vacancy.renewed(members); m.db.Claim != ClaimCompeting { // competing claims need no lane
		m.health.noteVacancy(m.vacancy.err)
	}
	if m.setOwned(members[0].Lanes); m.loop.stopping {
		return
	}
	dead, lookAgain := m.detector.Look(alive[1:], now)
	m.balancer.hear(members, reports, now)
	m.standBy()
	defer func() { // after the plan
		if m.events.heard(now) {
			m.nextRenew = earliest(m.nextRenew, now.Add(hurriedRenewal))
		}
	}()
	if m.nextRenew = earliest(m.nextRenew, lookAgain); dead >= 0 {
		m.evict(members[1+dead])
		return
	}
	claim, giveUp, next := m.balancer.plan(laneState{
		free: m.unowned(), owned: m.owned, releasing: m.releasing, failing: m.events.failingLanes(), shared: len(members) > 1,
	}, now)
	m.nextRenew = earliest(m.nextRenew, now.Add(next))
	m.giveUp(giveUp)
	if claim != (Lanes{}) {
		m.claim(claim)
	}
}

func (m *membership) giveUp(lanes Lanes) {
	if lanes != (Lanes{}) {
		m.releasing, m.nextRelease = m.releasing.Union(lanes), time.Time{}
		m.events.lanesLost(lanes)
	}
}

// standBy gives up all lanes if this relay must not deliver.
func (m *membership) standBy() {
	if m.balancer.standsBy() {
		m.giveUp(m.owned.Minus(m.releasing))
	}
}

// rerouted is told of a reload before its routes are used.
func (m *membership) rerouted(now time.Time) {
	m.balancer.rerouted()
	m.standBy()
	m.renewSoon()
	m.loop.wakeBy(now)
}

// unowned returns the lanes that no relay is known to own. It returns none before the first renewal.
func (m *membership) unowned() Lanes {
	if len(m.members) == 0 {
		return Lanes{}
	}
	free := AllLanes.Minus(m.owned)
	for _, other := range m.members[1:] {
		free = free.Minus(other.Lanes)
	}
	return free
}

// vitals returns what the detector needs to know of a relay.
func vitals(m Member) liveness.Member {
	return liveness.Member{Instance: m.Instance, Epoch: m.Epoch, Beat: m.Beat, HasLanes: m.Lanes != Lanes{}, Silent: m.Silent}
}

func allVitals(members []Member) []liveness.Member {
	all := make([]liveness.Member, len(members))
	for i, m := range members {
		all[i] = vitals(m)
	}
	return all
}

func (m *membership) setOwned(lanes Lanes) {
	before := m.owned
	m.owned = lanes
	if gained := lanes.Minus(before).Len(); gained > 0 {
		m.metrics.lanesMoved.Add(int64(gained))
		m.log.Info("lanes gained", "lanes", gained, "owned", lanes.Len())
		m.events.lanesGained(before == Lanes{}, m.detector.TakeCrash())
	}
	if lost := before.Minus(lanes); lost != (Lanes{}) {
		m.releasing = m.releasing.Minus(lost)
		m.events.lanesLost(lost)
		m.health.forget()
	}
}

func (m *membership) evict(dead Member) {
	var done bool
	m.write(func(ctx context.Context, fence Fence) (err error) {
		done, err = m.leaser.Evict(ctx, fence, dead)
		return err
	}, func(err error) {
		if done {
			m.log.Warn("relay taken as dead", "instance", dead.Instance, "host", dead.Host, "lanes", dead.Lanes.Len())
			m.detector.Evicted(vitals(dead))
		}
		if err == nil {
			m.detector.Forget(dead.Instance)
			m.renewSoon() // its lanes are free
		}
	})
}

func (m *membership) claim(lanes Lanes) {
	var got, free Lanes
	var restoreErr error
	allOrNone, restore := !m.connection.server.Lanes, m.vacancy.overlaps(lanes)
	m.write(func(ctx context.Context, fence Fence) (err error) {
		if restore {
			restoreErr = restoreLanes(ctx, m.leaser)
		}
		got, err = m.leaser.Claim(ctx, fence, lanes)
		if free = got; err == nil && allOrNone && got != AllLanes && got != (Lanes{}) { // two relays raced
			got, err = Lanes{}, m.leaser.Release(ctx, fence, got)
		}
		return err
	}, func(err error) {
		if err == nil {
			if restore {
				m.vacancy.restored(restoreErr)
			}
			if m.vacancy.claimed(lanes, free); restore && !m.vacancy.tried {
				m.log.Warn("missing lanes restored")
			}
			m.setOwned(m.owned.Union(got))
			m.standBy() // after a reload during the claim
		}
	})
}

// releaseIdle releases those of the lanes to be given up that are idle.
func (m *membership) releaseIdle(now time.Time) {
	if m.releasing == (Lanes{}) || !m.loop.reached(m.nextRelease, now) {
		return
	}
	m.nextRelease = now.Add(releaseEvery)
	idle := m.events.idleLanes(m.releasing, now)
	if idle == (Lanes{}) {
		m.loop.wakeBy(m.nextRelease)
		return
	}
	m.write(func(ctx context.Context, fence Fence) error {
		return m.leaser.Release(ctx, fence, idle)
	}, func(err error) {
		if err == nil { // otherwise they are still ours, and it is tried again
			m.log.Info("lanes released", "lanes", idle.Len())
			m.owned, m.releasing = m.owned.Minus(idle), m.releasing.Minus(idle)
			m.health.forget()
		}
	})
}

// lose is called when another relay has evicted this one. Events in flight that the broker
// accepts are still settled, because their delivery is a fact.
func (m *membership) lose() {
	if !m.joined {
		return
	}
	m.log.Warn("lease lost", "instance", m.fence.Instance)
	m.metrics.leaseLosses.Add(1)
	if now := time.Now(); len(m.members) > 0 && m.members[0].Attends && now.Before(m.goodUntil) {
		m.attendance.evictedEarly(now)
	}
	m.joined, m.fence = false, Fence{}
	m.endTerm()
	m.health.forget()
	m.events.leaseLost()
}

// endTerm forgets what the renewals have told.
func (m *membership) endTerm() {
	m.term++
	m.busy, m.goodUntil, m.tenure = false, time.Time{}, tenure{} // no later lease extends the batches in flight
	m.owned, m.releasing, m.members = Lanes{}, Lanes{}, nil
	m.balancer.forget()
	m.renewSoon()
}

// serverChanged stops serving until a renewal tells what this relay owns on the new server. The
// fencing token is kept: a promoted standby has the lease row too, and the lanes of an abandoned
// row would lie idle for a lease. If the row is missing, the renewal fails and the relay joins.
func (m *membership) serverChanged() {
	m.vacantSince = time.Time{}
	if m.joined {
		m.endTerm()
	}
}

// leave gives up the lease at the end of a run.
func (m *membership) leave(ctx context.Context) {
	if !m.joined {
		return
	}
	within := m.cfg.Lease / 2
	if !m.loop.stopBy.IsZero() {
		within = min(within, max(gracePeriod/2, time.Until(m.loop.stopBy)))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within)
	defer cancel()
	if err := m.leaser.Leave(ctx, m.fence); err != nil {
		m.log.Warn("lanes not released", "error", safeError(err))
	}
}
