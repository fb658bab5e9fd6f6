package relay

import (
	"slices"
	"strings"
	"time"
)

// # Handing lanes to a relay that reaches more destinations
//
// A destination can be down for one relay alone, because of a broken route, an expired
// certificate or a firewall. Each relay therefore lists in its renewals the destinations that
// it has not reached for longer than a lease. A relay that lists a destination which a live
// peer does not list has no share of the lanes: it hands them off.
//
//	 sharing ─────── a live peer reaches what I do not ───────► handing off
//	    ▲                                                           │
//	    ├───────── no peer does any more, or I reach it again ◄─────┤
//	    │                                                           │
//	    └── nothing failed ── probing ◄── no try for six leases ◄───┘
//	                             │
//	                             └── failed: handing off, for twice as long
//
// A peer that has never tried a destination does not list it either. So for two leases a relay
// hands off only one lane per renewal, and a peer that fails with those lists the destination
// within a lease. After that the number doubles. A relay that has stopped handing off does not
// begin again for two leases.
//
// A relay without lanes sends nothing, so it cannot notice a recovery. After a while it marks
// the destination's name with "?", and the others leave it one lane as a recovery probe. A
// failure ends the probe at once, and the next probe comes twice as late. If nothing fails for a
// while, the relay takes its share. If all keys share one lane, a probing relay counts as one
// that reaches the destination, and takes the lane if its owner does not.
//
// If all relays would hand off, none does, so a broker that is down for all moves nothing. A
// wrong belief moves too many or too few lanes for one renewal. It never breaks the order of
// events, which does not rest on leases.

const (
	// trialLeases is how long lanes are handed off one by one, and how long a relay waits
	// before it hands off again.
	trialLeases = 2
	// probeLeases is how long a destination goes untried before the first recovery probe, and
	// how long a probe lasts. probeDoublings bounds the doubling of the wait.
	probeLeases    = 6
	probeDoublings = 5
	// maxUnreachable bounds the list of a renewal. A full list counts as listing everything,
	// because a name that was cut would be taken for a destination that the relay reaches.
	maxUnreachable = 64
	probeMark      = "?"
)

// outage tracks the recovery probes of a destination that has been down for a long time.
type outage struct {
	lastFailure time.Time
	probing     bool
	probeBegan  time.Time
	probes      int
	recovered   bool // nothing failed during the probe; believed until the next failure
}

func (o *outage) failed(now time.Time) { o.lastFailure, o.recovered = now, false }

// advance begins or ends a probe. pausedUntil is the end of the circuit's pause, during which
// the destination is not tried either.
func (o *outage) advance(now, pausedUntil time.Time, lease time.Duration) {
	switch failed := o.lastFailure.After(o.probeBegan); {
	case o.probing && (failed || now.Sub(o.probeBegan) > probeLeases*lease):
		o.probing, o.recovered, o.probes = false, !failed, min(o.probes+1, probeDoublings)
	case !o.probing && now.Sub(latest(o.lastFailure, pausedUntil)) > probeLeases*lease<<o.probes:
		o.probing, o.probeBegan = true, now
	}
}

// unreachable returns the list for the next renewal.
func (b *breaker) unreachable(now time.Time) (names []string) {
	for _, d := range b.router.destinations {
		if d.isClosed() || b.pauses.destination(d) { // no peer tries a paused one either
			d.outage = outage{}
			continue
		}
		if now.Sub(d.judge.Since()) <= b.cfg.Lease || d.outage.recovered {
			continue
		}
		switch d.outage.advance(now, d.judge.Until(), b.cfg.Lease); {
		case d.outage.probing:
			names = append(names, probeMark+HashKey(d.id))
		case !d.outage.recovered:
			names = append(names, HashKey(d.id))
		}
	}
	slices.Sort(names)
	return names[:min(len(names), maxUnreachable)]
}

// lists reports whether a relay has said that it cannot reach a destination.
func (m *Member) lists(destination string) bool {
	return len(m.Unreachable) >= maxUnreachable || slices.Contains(m.Unreachable, destination)
}

func (m *Member) probes() bool {
	return slices.ContainsFunc(m.Unreachable, func(name string) bool { return strings.HasPrefix(name, probeMark) })
}

// handsOff reports whether one of the others reaches a destination that m does not.
func (m *Member) handsOff(others []Member) bool {
	for _, name := range m.Unreachable {
		reaches := func(other Member) bool { return other.Instance != m.Instance && !other.lists(name) }
		if !strings.HasPrefix(name, probeMark) && slices.ContainsFunc(others, reaches) {
			return true
		}
	}
	return false
}
