package judge

import (
	"math/rand/v2"
	"slices"
	"time"
)

// # The score
//
// Each event that fails ambiguously is under a sequential test. Its controls are the first tries of
// other events. Retries are none, because a poison event would testify for every other. A round
// lasts from one ambiguous failure of the event to its next, probes apart:
//
//	won    the first control, the last, and nine in ten of all were accepted    score + 1
//	lost   they were not                                                        score - 3
//	void   there was no control
//
// From a score of 20 on, each round that is won counts as an attempt.
//
// If requests fail independently at any rate p, a round is won with a probability of at most
// p(1-p), and a crash test (crash.go) with at most p²(1-p)⁹. Fewer than one in 10¹¹ healthy events
// then reach that score. That holds only because a round keeps the controls that failed in an
// outage: retries wait for a closed circuit, so the controls just before one are no fair sample.
//
// A round is worth one point however many controls it has, because a destination that flaps
// accepts thousands while it is up, and gets few while it is down. The waits between rounds are
// random, so that they cannot keep step with a periodic failure.
const (
	provenScore = 20
	lostPenalty = 3

	firstWait   = 125 * time.Millisecond
	roundWait   = time.Second
	longestWait = 40 * time.Second
)

// record is the evidence against one event.
type record struct {
	firstFailed, lastFailed uint64 // as Call.Ended
	failures                int
	stalled                 int  // the failures outside outages since it last won a round
	own                     bool // it has failed again after others were accepted
	alone                   bool
	expires                 time.Time
	tallied                 int64 // the period in which the tally last counted it

	score int
	round counts // of the controls when the round began
	crash crashTest
}

// wait returns the time until the next try: about a second while rounds are won, and otherwise a back-off.
func (r *record) wait() time.Duration {
	mean := doubled(roundWait, r.stalled-2, longestWait)
	if r.score == 0 {
		mean = doubled(firstWait, r.stalled-1, longestWait)
	}
	return mean/2 + rand.N(mean)
}

type counts struct{ passed, failed int }

// controls follows the first tries of a destination's events.
type controls struct {
	counts
	failing    int // in a row
	lastPassed time.Time
	calmSince  time.Time    // no outage or crash test has begun since; zero until a control passes
	watching   []*crashTest // those that wait for the next controls
}

// downAfter is how many controls in a row end a calm. Fewer may be the fault of their events.
const downAfter = 3

func (s *controls) add(passed bool, c Call) {
	if passed {
		s.passed, s.failing, s.lastPassed = s.passed+1, 0, c.Now
		if s.calmSince.IsZero() {
			s.calmSince = c.Now
		}
	} else if s.failed, s.failing = s.failed+1, s.failing+1; s.failing >= downAfter {
		s.calmSince = time.Time{}
	}
	if len(s.watching) > 0 {
		s.watching = slices.DeleteFunc(s.watching, func(t *crashTest) bool { return t.watch(passed, c) })
	}
}

// wentDown is told that the circuit has opened.
func (s *controls) wentDown() {
	s.calmSince = time.Time{}
	for _, t := range s.watching {
		t.wentDown()
	}
}

// endRound scores an ambiguous failure, and begins the event's next round. It reports whether the
// round was won. down says that the circuit is not closed.
func (s *controls) endRound(r *record, c Call, down bool) (won bool) {
	points := s.points(r, c, down)
	r.score, r.round = min(max(r.score+points, 0), provenScore+lostPenalty), s.counts
	if points > 0 {
		r.stalled = 0
	}
	if !r.crash.watched {
		if len(s.watching) >= 2*maxRecords { // only retries were sent for a long time
			return false
		}
		s.watching = append(s.watching, &r.crash)
	}
	if r.crash.beginRound(c, points > 0); down {
		r.crash.wentDown()
	}
	return points > 0
}

func (s *controls) points(r *record, c Call, down bool) int {
	passed, failed := s.passed-r.round.passed, s.failed-r.round.failed
	healthy := !down && s.failing == 0 && passed >= 9*failed
	switch after := r.crash.after; {
	case after == recovered:
		return r.crash.points(c.Now)
	case after == carriedOn && r.crash.uptime > 0:
		return min(r.crash.points(c.Now), 1)
	case after == nothingYet && failed == 0:
		return 0
	case after == carriedOn && healthy:
		return 1
	case after == carriedOn && r.crash.strong >= 2: // the failures may be from its crash at another relay
		return 0
	}
	return -lostPenalty
}

// Scoring reports whether the circuit is closed and an event has a score. New events must then keep
// their order. They are the controls, and a retry that follows a failed control proves nothing.
func (j *Judge[ID]) Scoring() bool {
	for _, rec := range j.records {
		if rec.score > 0 {
			return j.State() == Closed
		}
	}
	return false
}
