//go:build linux

package chaos

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// lastRelease is the only one beside which the current relays are tested.
const lastRelease = "99a6e4488ea86c10f71c4f9b972ce037ea080cd9"

// takeoverBound is the longest takeover that docs/guarantees.md names, on an overloaded machine.
func (s *stage) takeoverBound() time.Duration {
	if s.mongo != nil {
		return s.plan.lease
	}
	return 2800 * time.Millisecond
}

// The webhook is down through both rollouts, so each release takes over the copies that the other has left.
func TestRollout_FromTheLastReleaseAndBack(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	released := revision{testenv.ReleasedCommand(t, lastRelease), withHook}
	eachStore(t, rolloutPlan, func(s *stage) {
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
