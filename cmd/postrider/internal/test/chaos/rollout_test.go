//go:build linux

package chaos

import (
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// The releases that the rounds roll from and back to.
const (
	fourthRelease  = "968f0876e9b6d3f46a70e58060c42036bd307c02"
	fifthRelease   = "618293f9d0fccab52322906ded1dc7438a1bf156"
	sixthRelease   = "eeae02dc922807cfd08a5bbd8f4cdbd447a3e206"
	seventhRelease = "8e0487d699e7af792acd76b3dbdf06020059b73f"
)

// onSchema6 gives a round the newest tables on which the fourth and the fifth release run.
func onSchema6(t *testing.T, p plan) plan {
	t.Helper()
	p.installer = testenv.ReleasedCommand(t, seventhRelease)
	return p
}

// takeoverBound is the longest takeover that docs/guarantees.md names, on an overloaded machine.
func (s *stage) takeoverBound() time.Duration {
	if s.mongo != nil {
		return s.plan.lease
	}
	return 2800 * time.Millisecond
}

func TestRollout_FromTheLastReleaseAndBack(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	rollWithBranches(t, rolloutPlan, seventhRelease)
}

func TestRollout_FromTheSixthReleaseAndBack(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	rollWithBranches(t, rolloutPlan, sixthRelease)
}

func TestRollout_FromTheFifthReleaseAndBack(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	rollWithBranches(t, onSchema6(t, rolloutPlan), fifthRelease)
}

// rollWithBranches keeps the webhook down through both rollouts, so each release takes over the
// copies that the other has left.
func rollWithBranches(t *testing.T, p plan, commit string) {
	released := revision{testenv.ReleasedCommand(t, commit), withHook}
	eachStore(t, p, func(s *stage) {
		d := newDeployment(s, released)
		stop := s.write(s.plan.writers)
		s.flow(50)
		s.broken = true
		for _, to := range []revision{{route: withHook}, released} {
			s.hook.Refuse()
			s.goesOn("the stream", s.follow, 50)
			d.roll(to)
			s.hook.Resume()
			s.goesOn("the webhook", s.hook.read, 50)
		}
		s.finish(stop)
		s.checkWaits(s.takeoverBound())
	})
}

// The current relays stand by for as long as one of that release runs.
func TestRollout_FromTheFourthReleaseAndBack(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released := revision{program: testenv.ReleasedCommand(t, fourthRelease)}
	eachStore(t, onSchema6(t, rolloutPlan), func(s *stage) {
		s.hook.temporary = true // no route leads there
		d := newDeployment(s, released)
		stop := s.write(s.plan.writers)
		s.flow(50)
		d.replace(0, revision{})
		current := d.pods[1]
		current.awaitLine("is of an earlier release")
		if slices.ContainsFunc(s.read(), func(m message) bool { return m.relay == current.name }) {
			s.Error("a current relay has delivered beside the release")
		}
		d.replace(0, revision{})
		d.roll(released)
		s.finish(stop)
		s.checkWaits(s.takeoverBound())
	})
}

// checkWaits fails if an event was first delivered more than bound after it was committed and due.
func (s *stage) checkWaits(bound time.Duration) {
	s.Helper()
	facts, seen := s.committed(), map[string]bool{}
	var slowest message
	var longest time.Duration
	late := 0
	for _, m := range s.read() {
		since, known := s.ledger.commits[m.id]
		if !known || seen[m.id] {
			continue
		}
		if seen[m.id] = true; facts[m.id].due != nil && facts[m.id].due.After(since) {
			since = *facts[m.id].due
		}
		wait := m.at.Sub(since)
		if wait > bound {
			late++
		}
		if wait > longest {
			slowest, longest = m, wait
		}
	}
	s.Logf("events=%d longest_wait=%v bound=%v", len(seen), longest.Round(time.Millisecond), bound)
	if late > 0 || len(seen) == 0 {
		s.Errorf("%d of %d events waited for more than %v, and longest %v", late, len(seen), bound, slowest)
	}
}
