//go:build linux

package chaos

import (
	"slices"
	"testing"
	"time"
)

// period is a stretch of time by this machine's clock.
type period struct{ from, to time.Time }

// gaps measures how long a round delivered nothing although its servers ran.
type gaps struct {
	watched period   // in which the writers wrote without a pause
	outages []period // of the database, the pooler or the broker
}

// gapBound is the bound of docs/guarantees.md while relays crash, three leases. After an outage
// come the longest pause of a destination and the longest wait for the database, with their jitter.
func (s *stage) gapBound() time.Duration { return 3*s.plan.lease + (15+5)*time.Second*11/10 }

// strike lets a fault strike, and notes for how long it takes a server away.
func (s *stage) strike(f fault) (heal func()) {
	s.note("strikes: %s", f.name)
	began := time.Now()
	undo := f.strike(s)
	return func() {
		undo()
		if s.note("healed: %s", f.name); len(f.uses) > 0 {
			s.gaps.outages = append(s.gaps.outages, period{began, time.Now()})
		}
	}
}

// checkGaps reports the longest gap between the first deliveries of two events.
func (s *stage) checkGaps(o *offences, first map[string]message) {
	if s.gaps.watched.to.IsZero() {
		return
	}
	var times []time.Time
	for _, m := range first {
		times = append(times, m.at)
	}
	gap := s.gaps.longest(times)
	if s.Logf("longest_gap=%v bound=%v", gap.Round(time.Millisecond), s.gapBound()); gap > s.gapBound() {
		o.add("delivery gap", "%v without a delivery while the servers ran", gap)
	}
}

// longest returns the longest part of the watched period without a delivery and without an outage.
func (g gaps) longest(deliveries []time.Time) (longest time.Duration) {
	busy := append(slices.Clone(g.outages), period{g.watched.to, g.watched.to})
	for _, at := range deliveries {
		busy = append(busy, period{at, at})
	}
	slices.SortFunc(busy, func(a, b period) int { return a.from.Compare(b.from) })
	since := g.watched.from
	for _, p := range busy {
		if !p.from.After(g.watched.to) {
			longest = max(longest, p.from.Sub(since))
		}
		if p.to.After(since) {
			since = p.to
		}
	}
	return longest
}

func TestGaps_LeaveOutOutages(t *testing.T) {
	t.Parallel()
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	g := gaps{watched: period{at(10), at(100)}, outages: []period{{at(20), at(80)}, {at(30), at(40)}}}
	for want, deliveries := range map[time.Duration][]time.Time{
		20 * time.Second: nil,
		12 * time.Second: {at(0), at(11), at(92), at(200)},
	} {
		if got := g.longest(deliveries); got != want {
			t.Errorf("%v, want %v", got, want)
		}
	}
}
