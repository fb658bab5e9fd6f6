package relay

import (
	"slices"
	"strconv"
	"time"

	"github.com/postrider/postrider/internal/selfreport"
	"github.com/postrider/postrider/relay/internal/lanes"
	"github.com/postrider/postrider/relay/internal/liveness"
)

// balancer gives package lanes what it needs to know, and turns its numbers into sets of lanes. It
// owns what the live relays have said in their last renewals.
type balancer struct {
	*env
	connection *connection
	detector   *liveness.Detector
	agreement  *agreement
	branched   func() bool // the routes or the outbox have branches
	planner    lanes.Planner
	demand     lanes.Demand

	live       []peer // this relay first
	older      string // the host, in quotes, of an earlier release's relay that has a lease, live or not
	testable   bool   // events can come to this relay, or it has failed with some
	handingOff bool
	enough     bool // what this relay last announced about its load
}

// peer is a relay with its report.
type peer struct {
	lanes.Member
	host   string
	report selfreport.Report
}

// A relay sees free lanes only when it renews its lease, and their events wait until then.
const (
	// sharedRenewal is the longest time between renewals while the outbox has other relays.
	sharedRenewal = 2 * time.Second
	// hurriedRenewal is that time while lanes are about to move.
	hurriedRenewal = 250 * time.Millisecond
)

func newBalancer(e *env, c *connection, d *liveness.Detector, a *agreement, branched func() bool) *balancer {
	return &balancer{env: e, connection: c, detector: d, agreement: a, branched: branched, planner: lanes.Planner{Lease: e.cfg.Lease}, enough: true}
}

// hear takes the relays of a renewal, this one first. A relay that has only joined has said nothing yet.
func (b *balancer) hear(members []Member, reports []selfreport.Report, now time.Time) {
	b.live, b.older = nil, ""
	for i, m := range members {
		if i > 0 && m.Beat > 0 && reports[i].Fleet == nil {
			b.older = strconv.Quote(m.Host)
		}
		if i > 0 && (m.Beat == 0 || !b.detector.LooksAlive(vitals(m), now)) {
			continue
		}
		tails := m.Read != ReadPoll && (reports[i].Fleet == nil || !reports[i].Fleet.TailIsOptional)
		b.live = append(b.live, peer{host: m.Host, report: reports[i], Member: lanes.Member{
			Instance: m.Instance, Beat: m.Beat, Lanes: m.Lanes.Len(), Tails: tails,
			Unreachable: m.Unreachable, Says: reports[i].Fleet,
		}})
	}
}

// others returns the live relays except this one.
func (b *balancer) others() []peer { return b.live[min(1, len(b.live)):] }

// members returns this relay and the live ones with which it may share the lanes. With branches,
// an earlier release gets none: with new lanes, it can send held events before it reads their topic's guard.
func (b *balancer) members() (all []lanes.Member) {
	for i, p := range b.live {
		if i == 0 || !b.agreement.barred[p.Instance] && (p.Says != nil || !b.branched()) {
			all = append(all, p.Member)
		}
	}
	return all
}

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
	if b.agreement.yields() != slices.Contains(b.live[0].Unreachable, selfreport.Yields) {
		next = hurriedRenewal // the others go by its last renewal
	}
	if b.agreement.yields() {
		b.testable = false
		return Lanes{}, s.owned.Minus(s.releasing), next
	}
	if b.db.Claim == ClaimCompeting { // the lanes only choose the relay that does maintenance
		return s.free, Lanes{}, next
	}
	plan := b.planner.Plan(lanes.View{
		Members: b.members(), Free: s.free.Len(), Releasing: s.releasing.Len(), Active: b.cfg.Active,
		Indivisible: !b.connection.server.Lanes, Inherits: b.detector.TakeInheritance(),
	}, now)
	if b.older != "" && b.branched() && !plan.HandsOff {
		plan.GiveUp = 0 // the earlier release would claim lanes that are meant for a current relay
	}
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
