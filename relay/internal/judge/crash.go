package judge

import (
	"math/rand/v2"
	"time"

	"github.com/postrider/postrider/internal/text/instant"
)

// crashTest finds out whether an event crashes its destination. Such an event loses every
// ordinary round (score.go), because the controls after it fail.
//
// If the destination went down just after a retry, the next retry waits. The destination must first
// accept recoveryRun controls without a failure, and stay up for a random time. The retry then
// follows directly on an accepted control. A destination that goes down by itself is unlikely to
// choose that moment, and the less likely the longer it has been up:
//
//	it was up 20 times as long as the failure took    score + 3
//	it was up 4 times as long                         score + 1
//
// The wait also lets the other events through between two crashes. It is bounded, because no other
// events may come, and short at first, because one coincidence proves little.
//
// It usually takes about ten crashes to find the event.
type crashTest struct {
	rounds   int
	began    uint64 // Call.Ended of the failure that began this round
	after    aftermath
	watched  bool      // it is in controls.watching
	passed   int       // controls since the destination went down
	upSince  time.Time // the first of those
	crashes  int       // the recent rounds in which it went down
	repeated int       // the tests in a row after which it went down again
	strong   int       // the tests that were worth crashPoints
	// failedTest says that this round began with the test after a recovery. A restart can be over
	// before the next control, so one more test follows in any case, which is worth one point. More
	// would condemn an event at a receiver that refuses whatever comes just after another request.
	failedTest bool

	calm     time.Duration // how long it must be up before the test
	deadline time.Time     // when the event is retried without a test
	asked    time.Time     // when the deadline was set
	asProbe  bool          // the destination was down then
	uptime   time.Duration // before the test in flight; 0 if there is none
	lastUp   time.Time     // when that uptime was last seen
	took     time.Duration // from then to the failure, in the last test
}

// aftermath is what the destination did after a failure.
type aftermath int

const (
	nothingYet aftermath = iota
	carriedOn            // it accepted the next control
	wentDown
	recovered // it went down, and then accepted recoveryRun controls
	erratic   // it failed in a way that says nothing against the event
)

const (
	recoveryRun = 10
	crashPoints = 3
	// The uptime is at least these multiples of the failure's time.
	strongRatio, weakRatio = 20, 4

	usualCalm   = 2 * time.Second
	longestCalm = 8 * time.Minute
	longestHunt = time.Minute
)

func (t *crashTest) suspected() bool {
	outageFollowed := t.after == wentDown || t.after == recovered
	return outageFollowed || t.after == carriedOn && t.failedTest
}

func (t *crashTest) beginRound(c Call, won bool) {
	t.failedTest = won && t.uptime > 0 && t.after == recovered
	t.rounds++
	t.began, t.after, t.passed, t.watched = c.Ended, nothingYet, 0, true
}

func (t *crashTest) wentDown() {
	switch {
	case t.after != nothingYet:
	case t.rounds == 1: // every outage begins with some event's first failure
		t.after = erratic
	default:
		t.after = wentDown
		if t.crashes++; t.failedTest {
			t.repeated++
		}
	}
}

// watch takes a control, and reports whether the aftermath is now known.
func (t *crashTest) watch(passed bool, c Call) (done bool) {
	switch {
	case !c.follows(t.began), t.after == erratic: // an earlier call may have been accepted before the crash
	case t.after == nothingYet && passed:
		t.after, t.upSince = carriedOn, c.Now
		t.crashes, t.repeated = max(t.crashes-1, 0), 0
	case passed:
		if t.passed++; t.passed == 1 {
			t.upSince = c.Now
		} else if t.passed == recoveryRun {
			t.after = recovered
		}
	case t.passed > 0: // waiting for a later run would find one at any failure rate
		t.after = erratic
	default:
		t.wentDown()
	}
	t.watched = t.after == nothingYet || t.after == wentDown
	return !t.watched
}

// admitTest reports whether a suspected event may be sent now. While the destination is down, it
// waits for other probes, because a crash would then prove nothing. Its wait starts again once after that.
func (s *controls) admitTest(t *crashTest, down bool, now time.Time) bool {
	if t.deadline.IsZero() || t.asProbe && !down {
		t.asked, t.asProbe = now, down
		span := doubled(time.Second, t.crashes, min(max(usualCalm, 2*strongRatio*t.took), longestCalm))
		t.calm, t.deadline = rand.N(span), now.Add(span+doubled(time.Second, t.crashes-1, longestHunt))
	}
	uptime := s.lastPassed.Sub(instant.Later(s.calmSince, t.upSince))
	isCalm := s.failing == 0 && !s.calmSince.IsZero()
	recentlyUp := isCalm && 2*strongRatio*now.Sub(s.lastPassed) <= uptime
	isUp := !down && t.after != wentDown && recentlyUp
	if !isUp || uptime <= t.calm {
		t.uptime = 0
		return !now.Before(s.deadline(t))
	}
	t.uptime, t.lastUp = uptime, s.lastPassed
	s.calmSince = time.Time{} // so that no other suspect shares the moment
	return true
}

// deadline ends a long wait early if no controls pass, because no test is possible then.
func (s *controls) deadline(t *crashTest) time.Time {
	quiet := instant.Later(t.asked, s.lastPassed).Add(longestHunt)
	return instant.Earlier(t.deadline, quiet)
}

// points scores the failure of a retry that followed a recovery.
func (t *crashTest) points(now time.Time) int {
	if t.uptime == 0 {
		return 0
	}
	switch t.took = now.Sub(t.lastUp); {
	case t.uptime >= strongRatio*t.took:
		if t.after == recovered {
			t.strong++
		}
		return crashPoints
	case t.uptime >= weakRatio*t.took:
		return 1
	}
	return 0
}

// endTest is told that the event has failed, in a test or not.
func (t *crashTest) endTest() { t.uptime, t.deadline = 0, time.Time{} }
