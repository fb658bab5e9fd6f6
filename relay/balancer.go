package relay

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/lanes"
	"github.com/postrider/postrider/relay/internal/liveness"
)

// balancer gives package lanes what it needs to know, and turns its numbers into sets of lanes. It
// owns what the relays have said in their last renewals.
type balancer struct {
	*env
	connection *connection
	detector   *liveness.Detector
	// describe adds this relay's routes, and what it cannot do, to an announcement.
	describe func(*selfreport.Announcement)
	arbiter  lanes.Arbiter
	planner  lanes.Planner
	demand   lanes.Demand

	// These have this relay first.
	all     []lanes.Member
	live    []peer
	sharing []lanes.Member

	conflicts  map[string]string // the description of each, by the other relay's instance
	testable   bool              // events can come to this relay, or it has failed with some
	handingOff bool
	enough     bool // what this relay last announced about its load
}

// peer is a relay with its report.
type peer struct {
	lanes.Member
	report selfreport.Report
}

// A relay sees free lanes only when it renews its lease, and their events wait until then.
const (
	// sharedRenewal is the longest time between renewals while the outbox has other relays.
	sharedRenewal = 2 * time.Second
	// hurriedRenewal is that time while lanes are about to move.
	hurriedRenewal = 250 * time.Millisecond
	// announceWithin is that time when this relay begins or ceases to stand by.
	announceWithin = 10 * time.Millisecond
)

// hear takes the relays of a renewal, this one first. A relay that has only joined has said nothing yet.
func (b *balancer) hear(members []Member, reports []selfreport.Report, now time.Time) {
	b.forget()
	for i, m := range members {
		if i > 0 && m.Beat == 0 {
			continue
		}
		says := reports[i].Fleet
		if i == 0 { // a reload may have overtaken the renewal
			says = cmp.Or(says, &selfreport.Announcement{Active: b.cfg.Active})
			b.describe(says)
		}
		member := lanes.Member{
			Instance: m.Instance, Host: m.Host, Beat: m.Beat, Lanes: m.Lanes.Len(), Unreachable: m.Unreachable, Says: says,
			Late: i > 0 && !b.detector.LooksAlive(vitals(m), now), Silent: m.Silent,
			Tails: m.Read != ReadPoll && says != nil && !says.TailIsOptional, Unrouted: len(reports[i].NoRoute) > 0,
		}
		b.all = append(b.all, member)
		if !member.Late {
			b.live = append(b.live, peer{member, reports[i]})
		}
	}
	b.logConflicts()
	before := b.arbiter.Standby
	b.sharing = slices.Concat(b.all[:1], b.arbiter.Judge(b.all, now))
	b.decided(before)
}

// hearsEarlierRelease reports whether the last renewal has shown a relay of an earlier release.
func (b *balancer) hearsEarlierRelease() bool {
	return slices.ContainsFunc(b.all, func(m lanes.Member) bool { return !m.Says.IsCurrent() })
}

func (b *balancer) forget() { b.all, b.live, b.sharing = nil, nil, nil }

// rerouted is told of a reload before its routes are used.
func (b *balancer) rerouted() {
	if len(b.all) > 0 {
		before, former := b.arbiter.Standby, *b.all[0].Says
		b.describe(b.all[0].Says)
		b.arbiter.Rerouted(former, b.all)
		b.decided(before)
	}
}

func (b *balancer) decided(before selfreport.Standby) {
	b.health.inForce.Store(!b.standsBy())
	switch err := b.standby(); {
	case b.arbiter.Standby.Reason == before.Reason:
	case err == nil:
		b.log.Info("no longer standing by")
	default:
		b.log.Warn("standing by", "cause", safeError(err), hintAttr(HintOf(err)))
	}
}

// standby returns why this relay stands by, or nil.
func (b *balancer) standby() error {
	if b.arbiter.Standby.Reason == "" {
		return nil
	}
	cause, hint := b.arbiter.Standby.Explain(CutBranch)
	return Hint(errors.New(cause), hint)
}

// standsBy reports whether this relay must not deliver. That lasts until its lease no longer says
// so, because a rival that starts meanwhile would take its own routes for those in force.
func (b *balancer) standsBy() bool {
	return b.arbiter.Standby.Reason != "" || len(b.all) > 0 && b.all[0].StandsBy()
}

// logConflicts logs each conflict once. Other branches are no error, because rollouts bring them.
func (b *balancer) logConflicts() {
	conflicts := map[string]string{}
	for _, o := range b.all[1:] {
		conflict, found := b.all[0].Says.Conflict(o.Says, MatchTopic)
		if !found {
			continue
		}
		text := CleanText(fmt.Sprintf("this relay and the one on %s send %s", o.Host, conflict), maxErrorBytes)
		conflicts[o.Instance] = text
		if b.conflicts[o.Instance] != text && !conflict.Branches {
			b.log.Error("relays conflict: each event reaches only one place", "instance", o.Instance, "cause", text,
				hintAttr("give all relays of an outbox the same handler or routes, or stop one of the two"))
		}
	}
	if len(conflicts) == 0 && len(b.conflicts) > 0 {
		b.log.Info("relays no longer conflict")
	}
	b.conflicts = conflicts
}

// others returns the live relays except this one.
func (b *balancer) others() []peer { return b.live[min(1, len(b.live)):] }

// laneState is who has which lanes, as a plan needs it.
type laneState struct {
	free, owned, releasing Lanes
	// failing are lanes whose events wait for a destination that this relay lists as unreachable.
	failing Lanes
	shared  bool // other relays have a lease, live or not
}

// plan returns the lanes to claim or to give up, and the longest time until the next renewal.
func (b *balancer) plan(s laneState, now time.Time) (claim, giveUp Lanes, next time.Duration) {
	switch next = b.cfg.Lease; {
	case now.Sub(b.loop.started) < b.cfg.Lease && slices.ContainsFunc(b.live[0].Unreachable, selfreport.IsBroker):
		next = hurriedRenewal // its first check may be about to pass, and others would believe the list
	case s.shared && b.db.Claim != ClaimCompeting:
		next = sharedRenewal
	}
	if (b.standby() != nil) != slices.Contains(b.live[0].Unreachable, selfreport.Yields) {
		next = announceWithin
	}
	if b.standsBy() {
		b.testable = false
		return Lanes{}, Lanes{}, next
	}
	if b.db.Claim == ClaimCompeting { // the lanes only choose the relay that does maintenance
		return s.free, Lanes{}, next
	}
	plan := b.planner.Plan(lanes.View{
		Members: b.sharing, Free: s.free.Len(), Releasing: s.releasing.Len(),
		Indivisible: !b.connection.server.Lanes, Inherits: b.detector.TakeInheritance(),
	}, now)
	from := s.owned.Minus(s.releasing)
	if plan.Trial {
		from = from.Minus(AllLanes.Minus(s.failing))
	}
	claim, giveUp = firstLanes(s.free, plan.Claim), firstLanes(from, plan.GiveUp)
	b.testable = plan.Admitted || plan.HandsOff
	b.logHandoff(plan)
	if plan.Hurry && s.shared {
		next = hurriedRenewal
	}
	return claim, giveUp, next
}

func (b *balancer) logHandoff(plan lanes.Plan) {
	switch {
	case !b.handingOff && plan.HandsOff && plan.GiveUp > 0:
		b.handingOff = true
		b.log.Warn("destination unreachable here and not for another relay: giving lanes up", "instance", b.live[0].Instance)
	case b.handingOff && !plan.HandsOff:
		b.handingOff = false
		b.log.Info("destination no longer better served by another relay: lanes shared again")
	}
}

// oneIsEnough reports whether further relays would deliver no more than this one. They always would
// if the limit is this process's: its rate, or its requests to a [Queuer].
func (b *balancer) oneIsEnough(routes []*route, now time.Time) bool {
	queues := func(r *route) bool { return concurrencyOf(r.broker) > 0 }
	if b.cfg.Active > 0 || b.cfg.MaxRate > 0 || b.loop.once || slices.ContainsFunc(routes, queues) {
		return false
	}
	ages := b.metrics.commitToAck.Snapshot()
	prompt := ages.Cumulative[lanes.Late]
	enough := b.demand.OneIsEnough(prompt, ages.Count-prompt, now)
	if enough != b.enough && len(b.live) > 1 {
		b.log.Info("load changed", "needs_other_relays", !enough)
	}
	b.enough = enough
	return enough
}

func firstLanes(l Lanes, n int) (first Lanes) {
	for _, lane := range l.List()[:min(n, l.Len())] {
		first.Add(lane)
	}
	return first
}
