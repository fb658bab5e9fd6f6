package modeltest

import (
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/relay"
)

// # Fleets
//
// A failure's message begins with the rule that it breaks:
//
//	lost       In the end, each event is accepted, and the outbox is empty.
//	duplicate  Without a crash, no event is accepted twice.
//	order      No event is accepted before the previous one of its key.
//	wait       A healthy event is accepted within healthyBound, not counting takeovers and handoffs
//	           that keep to their own bounds. A fleet that cannot deliver the event is excused, and
//	           the end of such an outage has a bound of its own.
//	status     While a healthy event waits beyond that bound, the verdict of "status" names a
//	           problem. The verdict on a settled, sound fleet names none.
//	retry      A relay does not send an event again before its Retry-After has passed.
//	owner      Once the fleet has settled, each lane has a live owner.
//	calm       The lane then stays with that owner.

const (
	healthyBound = 5 * time.Second // docs/guarantees.md
	// importBound ends the wait for an import that the fleet cannot deliver.
	importBound = 90 * time.Second
	// calmFor is how long a settled fleet is watched.
	calmFor = 45 * time.Second
)

// longestLease is how long the relays may take to act on what another has left.
func (s *site) longestLease() time.Duration {
	longest := lease // a relay with a short lease grants the others the default
	for _, p := range s.pods {
		longest = max(longest, p.lease())
	}
	return longest
}

// settleBound is the time that the relays get after the last change or backlog. They go on sharing
// the lanes for a minute after a backlog.
func (s *site) settleBound() time.Duration { return 70*time.Second + s.longestLease() }

// watch checks the rules about time, by a look at the fleet after each tick.
type watch struct {
	*site
	owners  [256]*pod      // nil for a free lane
	since   [256]time.Time // of the lane's last change of owner
	settled *[256]*pod     // the last owner of each lane, once the fleet has settled
	moves   [256]int       // of each lane since then
	waiting []*healthyWait
	inquiry *inquiry        // nil unless one is under way
	broken  map[string]bool // the rules that were reported
	cutAt   map[*pod]time.Time
	yields  map[*pod]bool // its lease says that it stands by
	// downForAll has the relays whose outage was, for some time, that of all relays.
	downForAll map[*pod]bool
	// heldUntil is how long a relay may have held a key in such an outage.
	heldUntil map[relay.Key]time.Time
}

// healthyWait is a healthy event that has not been accepted.
type healthyWait struct {
	*shipment
	lane     uint8
	waited   time.Duration          // what counts towards the bound
	stranded time.Duration          // with its present owner, while the fleet could not deliver it
	handoff  map[*pod]time.Duration // with each owner that cannot reach its destination
}

// breach reports the first breach of each rule.
func (w *watch) breach(rule, format string, args ...any) {
	if w.broken[rule] {
		return
	}
	w.broken[rule] = true
	text := fmt.Sprintf("%s: at %s, %s", rule, time.Now().UTC().Format("15:04:05.000"), fmt.Sprintf(format, args...))
	if rule == "slow wait" {
		slow(w.t, "%s", text)
	} else {
		w.t.Error(text)
	}
}

func (w *watch) look() {
	for _, p := range w.slots {
		if p.cut.Load() && w.cutAt[p].IsZero() {
			w.cutAt[p] = time.Now()
		}
	}
	var owners [256]*pod
	for _, m := range w.db.Members() {
		p := w.pods[m.Host]
		report, _ := selfreport.Decode(m)
		w.yields[p] = slices.Contains(report.Unreachable, selfreport.Yields)
		for _, lane := range m.Lanes.List() {
			owners[lane] = p
		}
	}
	w.waiting = slices.DeleteFunc(w.waiting, func(e *healthyWait) bool { return w.broker.has(e.shipment) })
	for _, e := range w.waiting {
		if owners[e.lane] != w.owners[e.lane] {
			e.stranded = 0 // the relay that has the lane now needs a moment to report
		}
	}
	for lane, owner := range owners {
		if owner != w.owners[lane] || w.since[lane].IsZero() {
			w.owners[lane], w.since[lane] = owner, time.Now()
		}
	}
	w.checkWaits()
	if w.settled != nil {
		w.checkCalm()
	}
}

func (w *watch) checkWaits() {
	var overdue *healthyWait
	for _, e := range w.waiting {
		owner := w.owners[e.lane]
		w.noteHold(e, owner)
		switch {
		case w.allowed(e, owner):
			continue
		case w.undeliverable(e, owner):
			e.stranded += fleetTick
		case time.Now().Before(w.heldUntil[e.key]):
		default:
			if e.waited += fleetTick; e.waited > healthyBound {
				rule := "slow wait"
				if e.waited > healthyBound+slowMargin {
					rule = "wait"
				}
				w.breach(rule, "%v is healthy and has waited %v, and the owner of its lane is %v", e, time.Since(e.written), owner)
			}
		}
		// The bound is for the default lease. With a longer one, a lone relay reports less often.
		if overdue == nil && (e.waited > healthyBound || e.stranded > healthyBound+(w.longestLease()-lease)/5) {
			overdue = e
		}
	}
	w.checkStatus(overdue)
}

// noteHold applies the bound on the end of an outage. Fetches cannot leave out a destination that
// shares its topic, so its events are held for as long as the outage has lasted, up to a minute.
func (w *watch) noteHold(e *healthyWait, owner *pod) {
	since := w.cutAt[owner]
	if e.key.Topic != "tenants" || since.IsZero() || !owner.live() {
		return
	}
	if !w.canTakeOver(e) {
		w.downForAll[owner] = true
	}
	if until := time.Now().Add(min(time.Since(since), time.Minute)); w.downForAll[owner] && until.After(w.heldUntil[e.key]) {
		w.heldUntil[e.key] = until
	}
}

// inquiry is a run of "status" while an event is overdue.
type inquiry struct {
	event   *healthyWait
	began   time.Time
	verdict chan inspect.Verdict // it is only closed if the event was accepted meanwhile
}

// checkStatus runs "status" beside the traffic, because that may wait for lanes that are moving.
// It runs at most once a second, because it counts the backlog.
func (w *watch) checkStatus(overdue *healthyWait) {
	if q := w.inquiry; q != nil {
		select {
		case v, waits := <-q.verdict:
			if w.inquiry = nil; waits && saysHealthy(v) && !w.since[q.event.lane].After(q.began) {
				w.breach("status", "%v has waited %v, the owner of its lane is %v, and the verdict is %q",
					q.event, q.began.Sub(q.event.written), w.owners[q.event.lane], v.Headline)
			}
		default:
		}
	}
	if overdue == nil || w.inquiry != nil || w.regular%int(time.Second/fleetTick) != 0 {
		return
	}
	q := &inquiry{overdue, time.Now(), make(chan inspect.Verdict, 1)}
	w.inquiry = q
	w.running.Go(func() {
		defer close(q.verdict)
		if v := verdictOn(w.t, w.db); !w.broker.has(overdue.shipment) {
			q.verdict <- v
		}
	})
}

// allowed reports whether an event waits for a takeover, a drain, a handoff or a pause that is still within its bound.
func (w *watch) allowed(e *healthyWait, owner *pod) bool {
	switch {
	case owner == nil:
		return false
	case !owner.crashed.IsZero(): // a peer sees the last heartbeat up to a fifth of a lease later
		return !w.Sessions && time.Since(owner.crashed) < w.longestLease()*6/5
	case !owner.stopped.IsZero(): // it keeps its lanes until its calls have returned
		return time.Since(owner.stopped) < publishTimeout
	case w.broker.staysAway(owner, e.destination): // a relay that is cut off meanwhile cannot notice that
		return true
	case !w.broker.reachedBy(owner, e.destination):
		if e.handoff == nil {
			e.handoff = map[*pod]time.Duration{}
		}
		e.handoff[owner] += fleetTick
		return e.handoff[owner] <= 2*max(owner.lease(), lease) // a shorter lease does not shorten the timeouts
	}
	return w.broker.obeysFirstAnswer(owner, e.destination)
}

// undeliverable reports whether an event needs an operator.
func (w *watch) undeliverable(e *healthyWait, owner *pod) bool {
	switch {
	case owner == nil:
		return false
	case owner.Unrouted && e.key.Topic == "audit":
		return true
	case !w.broker.reachedBy(owner, e.destination):
		return !w.canTakeOver(e)
	}
	return false
}

// canTakeOver reports whether some relay reaches an event's destination, may send there, and may get its lane.
func (w *watch) canTakeOver(e *healthyWait) bool {
	return w.anyLive(func(p *pod) bool {
		return w.broker.reachedBy(p, e.destination) && !w.broker.staysAway(p, e.destination) && !w.mustStandBy(p)
	})
}

// mustStandBy reports whether a relay stands by because it lacks a route, so that the events of that
// topic would wait in its lanes.
func (w *watch) mustStandBy(p *pod) bool { return w.yields[p] && p.Unrouted }

// expectCalm is told that the fleet has had the time to settle.
func (w *watch) expectCalm() {
	w.settled = new(w.owners)
	sound := w.RetryAfter == 0 && !w.anyLive(func(p *pod) bool { return p.Unrouted || p.cut.Load() })
	if v := verdictOn(w.t, w.db); !saysHealthy(v) && !w.t.Failed() && sound {
		w.breach("status", "nothing is wrong, and the verdict is %q", v.Headline)
	}
}

// checkCalm lets no lane move, unless a relay is cut off. Only sending shows that relay whether it has
// recovered, so now and then it takes a lane, perhaps its share too, and returns them.
func (w *watch) checkCalm() {
	var trials int
	for _, p := range w.slots {
		if p.cut.Load() {
			trials++
		}
	}
	var orphaned, restless int
	for lane, owner := range w.owners {
		switch {
		case owner == nil || !owner.live():
			if trials == 0 || time.Since(w.since[lane]) > w.longestLease()+healthyBound {
				orphaned++
			}
		case owner != w.settled[lane]:
			w.settled[lane] = owner
			if w.moves[lane]++; w.moves[lane] > 4*trials {
				restless++
			}
		}
	}
	if orphaned > 0 {
		w.breach("owner", "%d lanes have no live owner", orphaned)
	}
	if restless > 0 {
		w.breach("calm", "%d lanes have moved more than %d times", restless, 4*trials)
	}
}

func (s *site) checkShipments(crashed bool) {
	none := func(rule, what string, breaks func(*shipment) bool) {
		if i := slices.IndexFunc(s.broker.shipments, breaks); i >= 0 {
			s.t.Errorf("%s: %v %s", rule, s.broker.shipments[i], what)
		}
	}
	if pending, dead := len(s.db.Pending()), len(s.db.Dead()); pending+dead > 0 {
		s.t.Errorf("lost: %d events are pending after the repair, and %d are dead letters", pending, dead)
	}
	none("lost", "was never accepted", func(e *shipment) bool { return e.accepted == 0 })
	none("duplicate", "was accepted twice without a crash", func(e *shipment) bool { return e.accepted > 1 && !crashed })
	none("order", "overtook the previous event of its key", func(e *shipment) bool { return e.early })
	for p, told := range s.broker.told {
		for i := 1; i < len(told); i++ {
			if after := told[i].Sub(told[i-1]); after < s.RetryAfter {
				s.t.Errorf("retry: %v sent an event again after %v, want %v", p, after, s.RetryAfter)
				break
			}
		}
	}
}
