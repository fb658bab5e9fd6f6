package modeltest

import (
	"fmt"
	"time"

	"github.com/postrider/postrider/relay"
)

// # Receivers that half work
//
// A failure's message begins with the rule that it breaks:
//
//	lost       After the repair, each event is accepted or is a dead letter, and the outbox is empty.
//	duplicate  No event is accepted twice, or is both accepted and a dead letter.
//	order      With lanes, only a dead letter is passed by a later event of its key.
//	blame      Only an event that always gets a 500, or crashes the receiver, uses attempts.
//	wait       A healthy event is sent within waitBound, not counting outages and their last pause.
//	           Where no such bound can hold, the receiver gets a request after each pause while it waits.
//	retry      A healthy event that has failed by chance waits only for its back-off in addition.
//	requests   A receiver that is down, flaps or is overloaded gets few requests.
//	verdict    While nearly all other events pass, those that may be blamed become dead letters.
//	crashes    That takes a bounded number of crashes.
//
// The last four are about speed, and so is "wait" within slowMargin, or if most first tries fail. They are reported with slow.

const (
	longestPause = 17 * time.Second // between two probes, with its jitter
	// recoveryBound covers the longest pause, the longest back-off and the backlog.
	recoveryBound = 3 * time.Minute
	// triesToVerdict covers 20 points of evidence, the attempts, and a few points that are lost.
	triesToVerdict = 30
	// quickRetries covers the first back-offs and pauses, which are shorter than a second.
	quickRetries = 8
)

// failingShare is the share of the first tries that fail while the receiver is up.
func (p plot) failingShare() float64 { return 1 - (1-p.KeyShare)*(1-p.RandomShare) }

// drawnShare is failingShare with the keys that were drawn to fail. Among few keys, they can be
// several times KeyShare.
func (p plot) drawnShare() float64 {
	failing := 0
	for key := range p.Keys {
		if p.keyFails(key) {
			failing++
		}
	}
	if p.Keys > 0 {
		p.KeyShare = float64(failing) / float64(p.Keys)
	}
	return p.failingShare()
}

// erratic reports whether the receiver may look down at any moment, so that no wait has a bound.
func (p plot) erratic() bool { return p.Flap > 0 || p.Capacity > 0 || p.failingShare() > 0.8 }

// mostlyUnlucky reports whether most tries fail by chance. Each probe then does too, so any bound on a
// wait is exceeded now and then. docs/guarantees.md gives none if most new events fail.
func (p plot) mostlyUnlucky() bool { return p.RandomShare > 0.5 }

// retriesAreFutile reports whether hardly any retry may pass even while the receiver is up. A relay
// then cannot tell a healthy event that has failed from one that always fails.
func (p plot) retriesAreFutile() bool {
	return p.mostlyUnlucky() || p.Capacity > 0 && (p.Poison > 0 || p.KeyShare > 0)
}

// independentRequests reports whether a slow request holds only its own key. A batch and a
// competing claim end with their slowest event.
func (p plot) independentRequests() bool { return p.Concurrency > 0 && p.Competing == "" }

// perEvent is the time that one event takes from a relay.
func (p plot) perEvent() time.Duration {
	if p.Competing == relay.OnErrorStop { // a failure ends the claim, and a claim has three round trips
		return p.Latency + 3*roundTrip
	}
	return p.Latency / 8
}

// waitBound is the 5 s of docs/guarantees.md, beyond the first tries of earlier events.
func (p plot) waitBound() time.Duration {
	queued := 2*p.Poison + int((p.Outage+min(p.Outage, longestPause)).Seconds())*eventRate
	bound := 5*time.Second + time.Duration(queued)*p.perEvent()
	if !p.independentRequests() {
		bound += 4 * p.Slow
	}
	if p.failingShare() > 0.5 { // runs of failures look like short outages
		bound += 2 * longestPause
	}
	return bound
}

// triesBound is how often an event may be tried before it is a dead letter.
func (p plot) triesBound() int {
	tries := triesToVerdict
	if p.failingShare() > 0 || p.Poison > 0 || p.Outage > 0 || p.Crashers > 1 { // other failures cost points
		tries *= 2
	}
	if p.Competing != "" { // each relay gathers its own evidence
		tries *= p.Relays
	}
	return tries
}

// verdictBound is the time in which n events must become dead letters. Retries get an eighth
// of the destination, and each crash costs a restart and a pause.
func (p plot) verdictBound(n int) time.Duration {
	round := 2*time.Second + 8*time.Duration(n)*p.perEvent() + time.Duration(p.Crashers)*(2*p.Restart+time.Second)
	return p.Outage + longestPause + p.Slow + time.Duration(p.triesBound())*round
}

// saturated reports whether the relays have too little time for all first tries and for the retries that
// verdicts take. New events then have priority, and docs/guarantees.md gives the retries no bound.
func (p plot) saturated() bool {
	request := p.Latency.Seconds() + p.SlowShare*p.Slow.Seconds()
	return p.Competing == relay.OnErrorStop && eventRate*(1+p.KeyShare*triesToVerdict)*request > float64(p.Relays)
}

// condemned returns the events so far that must become dead letters.
func (s *stage) condemned() []*ticket {
	share := s.failingShare()
	if s.Keyless || s.Competing != "" { // no key is held, so each event that was drawn to fail is a first try
		share = max(share, s.drawnShare())
	}
	if s.erratic() || s.saturated() || share > 0.03 {
		return nil
	}
	return s.firstGuilty()
}

// firstGuilty returns the events so far that may be blamed, and that follow no failing event of their key.
func (s *stage) firstGuilty() (events []*ticket) {
	for _, e := range s.tickets {
		if e.guilty() && (e.before == nil || e.before.healthy()) {
			events = append(events, e)
		}
	}
	return events
}

func (e *ticket) String() string {
	return fmt.Sprintf("event %d (key %q, written at %s, %d tries)", e.index, e.key, e.written.UTC().Format("15:04:05.000"), e.tries)
}

// none reports the events that break a rule.
func (s *stage) none(rule, what string, breaks func(*ticket) bool) {
	s.t.Helper()
	var found []*ticket
	for _, e := range s.tickets {
		if breaks(e) {
			found = append(found, e)
		}
	}
	if len(found) == 0 {
		return
	}
	breach := fmt.Sprintf("%s: %d of %d events %s, first %v", rule, len(found), len(s.tickets), what, found[0])
	if rule == "retry" || rule == "requests" || rule == "slow wait" {
		slow(s.t, "%s", breach)
	} else {
		s.t.Error(breach)
	}
}

func (s *stage) checkOutcomes() {
	pending, attempts := map[*ticket]bool{}, map[*ticket]int{}
	for _, row := range s.db.Pending() {
		pending[s.ticketOf(row)], attempts[s.ticketOf(row)] = true, row.Attempts
	}
	for _, d := range s.db.Delivered() {
		attempts[s.ticketOf(d.Row)] = d.Attempts
	}
	s.none("lost", fmt.Sprintf("are pending %v after the repair", recoveryBound), func(e *ticket) bool { return pending[e] })
	s.none("lost", "have vanished", func(e *ticket) bool { return !pending[e] && e.accepted.IsZero() && e.dead.IsZero() })
	s.none("duplicate", "ended twice", func(e *ticket) bool { return e.duplicate || !e.accepted.IsZero() && !e.dead.IsZero() })
	s.none("order", "were overtaken", func(e *ticket) bool { return s.Competing == "" && e.overtaken && e.dead.IsZero() })
	s.none("blame", "used attempts through no fault of theirs", func(e *ticket) bool { return !e.guilty() && (attempts[e] > 0 || !e.dead.IsZero()) })
}

func (s *stage) checkWaits() {
	if s.erratic() || s.mostlyUnlucky() {
		s.checkProbes()
		return
	}
	var longest time.Duration
	if s.failingShare() <= 0.5 {
		s.none("wait", fmt.Sprintf("were healthy and not sent within %v", s.waitBound()+slowMargin), func(e *ticket) bool {
			return s.exceeds(e, e.tried, slowMargin)
		})
	}
	s.none("slow wait", fmt.Sprintf("were healthy and not sent within %v", s.waitBound()), func(e *ticket) bool {
		longest = max(longest, s.waited(e, e.tried))
		return s.exceeds(e, e.tried, 0)
	})
	if s.Slow == 0 && s.Crashers == 0 { // the estimate of the queue should then be enough
		s.none("slow wait", fmt.Sprintf("were healthy and queued for more than %v", s.waitBound()), func(e *ticket) bool {
			return s.waited(e, e.tried) > s.waitBound()
		})
	}
	s.t.Logf("the longest wait is %v", longest)
	if s.Poison > 0 || s.KeyShare > 0 || s.RandomShare > 0.1 || s.crashesFailMostRetries() { // among many retries, some run late
		return
	}
	s.none("retry", "were healthy and retried late", func(e *ticket) bool {
		backOff := 3 * time.Second << min(e.unlucky, 8)
		return e.tries > 1 && s.exceeds(e, e.accepted, backOff+time.Duration(e.tries)*s.Slow)
	})
}

// crashesFailMostRetries reports whether events have taken turns to crash the receiver, and most retries
// in competing claims have failed. docs/guarantees.md then lets a retry run later than scheduled.
func (s *stage) crashesFailMostRetries() bool {
	retries, passed := 0, 0
	for _, e := range s.tickets {
		if retries += max(e.tries-1, 0); e.tries > 1 && !e.accepted.IsZero() {
			passed++
		}
	}
	return s.Competing != "" && s.Crashers > 1 && 2*passed < retries
}

// checkProbes is what remains of the rule on waits if the receiver may look down at any moment.
func (s *stage) checkProbes() {
	for i := 1; i < len(s.arrivals); i++ {
		from, to := s.arrivals[i-1], s.arrivals[i]
		if to.Sub(from) <= longestPause+s.Slow {
			continue
		}
		s.none("wait", fmt.Sprintf("were healthy and untried while the receiver got no request for %v", to.Sub(from)), func(e *ticket) bool {
			return e.healthy() && e.firstOfKeySince().Before(from) && !e.tried.Before(to)
		})
	}
}

// exceeds reports whether an event has waited for longer than its bound and an allowance, until a moment.
func (s *stage) exceeds(e *ticket, until time.Time, allowance time.Duration) bool {
	wait := s.waited(e, until) - allowance
	return wait > s.waitBound() && wait > healthyBound+s.queued(e, until)
}

// queued returns how long each relay spent on what the guarantee leaves out while an event waited:
// the first tries of earlier events, and slow requests, with which a competing claim ends. With
// on_error: stop, a relay makes one request at a time. A run of slow or failing requests, or the backlog
// of one crash after another, can then exceed the estimate in waitBound. With on_error: continue, only slow
// requests count, and those that overlap count once. It omits the time that waited omits.
func (s *stage) queued(e *ticket, until time.Time) (spent time.Duration) {
	if s.Competing == "" || s.Slow == 0 && s.Crashers == 0 && s.KeyShare == 0 {
		return 0
	}
	serial, counted := s.Competing == relay.OnErrorStop, e.written
	for _, turn := range s.turns {
		earlierFirstTry, slow := serial && turn.first && turn.event.index < e.index, turn.to.Sub(turn.from) > s.Latency
		if !earlierFirstTry && !slow || turn.to.After(until) {
			continue
		}
		if serial && turn.failed { // that ends the claim, and the next one peeks first
			turn.to = turn.to.Add(2 * roundTrip)
		}
		for from := later(turn.from, counted); from.Before(turn.to); from = from.Add(waitStep) {
			if !s.seemsDown(from) {
				spent += min(waitStep, turn.to.Sub(from))
			}
		}
		if !serial {
			counted = later(counted, turn.to)
		}
	}
	return spent / time.Duration(s.Relays)
}

// waited returns for how long before a moment a healthy event was the first of its key while
// the relay could know that the receiver was up. The pauses double, so the last is about as
// long as the outage.
func (s *stage) waited(e *ticket, until time.Time) (wait time.Duration) {
	if !e.healthy() || until.IsZero() { // an event that was never sent is reported as lost
		return 0
	}
	for from := e.firstOfKeySince().Add(waitStep); from.Before(until); from = from.Add(waitStep) {
		if !s.seemsDown(from) {
			wait += waitStep
		}
	}
	return wait
}

func (e *ticket) firstOfKeySince() time.Time {
	since := e.written
	for earlier := e.before; earlier != nil; earlier = earlier.before {
		// With competing claims, an event that has failed may still wait when the next has passed.
		if earlier == e.before || earlier.tries > 1 {
			since = later(since, later(earlier.accepted, earlier.dead))
		}
	}
	return since
}

// waitStep is the precision of waited.
const waitStep = 100 * time.Millisecond

func (s *stage) seemsDown(at time.Time) bool {
	for _, d := range s.downtimes {
		if !at.Before(d.from) && at.Sub(d.to) < min(d.to.Sub(d.from), longestPause) {
			return true
		}
	}
	return false
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (s *stage) checkRequests() {
	for _, d := range s.downtimes {
		// These are the requests in flight, the run of failures that shows the outage, and the probes.
		lasts, run := d.to.Sub(d.from), 64+s.Poison // a run of poison events raises the run that is tolerated
		if s.Competing != "" && s.erratic() {
			run += 100 // the retries of one claim, which had failed before the outage too
		}
		if most := s.Relays * (s.Concurrency + run + int(lasts.Seconds())); d.requests > most {
			slow(s.t, "requests: %d in an outage of %v, want at most %d", d.requests, lasts, most)
			break
		}
		s.none("requests", fmt.Sprintf("were retried without a back-off in an outage of %v", lasts), func(e *ticket) bool {
			return d.excused[e] > s.Relays*(quickRetries+int(lasts.Seconds()))
		})
	}
	if s.failingShare() == 0 && s.Poison == 0 && len(s.arrivals) > 3*len(s.tickets) {
		slow(s.t, "requests: %d for %d events, want at most three for each", len(s.arrivals), len(s.tickets))
	}
}

func (s *stage) checkCrashes(condemned []*ticket) {
	for _, e := range condemned {
		if e.crashed > s.triesBound() {
			slow(s.t, "crashes: %v caused %d, want at most %d", e, e.crashed, s.triesBound())
		} else if e.crashes {
			s.t.Logf("%v caused %d crashes", e, e.crashed)
		}
	}
}
