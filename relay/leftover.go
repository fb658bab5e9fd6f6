package relay

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// onceProbes is how often a Drain tries a destination that fails.
const onceProbes = 3

// probeWithin reports whether a Drain should still wait for a destination.
func (p *pump) probeWithin() bool {
	for _, d := range p.destinations {
		if d.paused() && d.worthWaiting() {
			return true
		}
	}
	return false
}

// worthWaiting reports whether a Drain waits for a paused destination. One that
// is being probed needs no waiting: what it is probed with is in memory.
func (d *destination) worthWaiting() bool {
	return d.failures <= onceProbes && time.Until(d.until) < 2*time.Second
}

// leftovers says why due events may still be there after a Drain.
func (p *pump) leftovers() []Leftover {
	if p.keptOut() {
		return []Leftover{{What: "all events", Why: safeError(p.leaseErr)}}
	}
	var left []Leftover
	if !p.serves() {
		left = append(left, Leftover{What: "all lanes", Why: fmt.Sprintf("owned by %d other relays", max(0, len(p.members)-1))})
	}
	return slices.Concat(left, p.unavailable(), p.unroutable(), p.pausedLeft(), p.schemasLeft())
}

// pausedLeft lists what is paused in the table.
func (p *pump) pausedLeft() (left []Leftover) {
	for k := range p.pausedByOperator {
		left = append(left, Leftover{What: k[0] + " " + k[1], Why: "paused until somebody resumes it"})
	}
	return left
}

// unavailable lists the destinations that are not reached.
func (p *pump) unavailable() (left []Leftover) {
	for _, d := range p.destinations {
		if d.state != destOpen && d.cause != nil {
			left = append(left, Leftover{What: "destination " + p.safeName(d), Why: "unavailable: " + safeError(d.cause)})
		}
	}
	return left
}

// unroutable lists the topics of which an event without a route was met.
func (p *pump) unroutable() (left []Leftover) {
	for name, t := range p.topics {
		if t.unroutable {
			left = append(left, Leftover{What: "topic " + name, Why: "no route"})
		}
	}
	return left
}

// heldLeft adds the held events and the rows that are left out to what a Drain left.
func (p *pump) heldLeft(ctx context.Context) {
	reporter, ok := p.store.(Reporter)
	if !ok || !p.once {
		return
	}
	report, err := reporter.Report(ctx)
	switch {
	case err != nil:
		p.leftReason = append(p.leftReason, Leftover{What: "held events", Why: "not known: " + safeError(err)})
	case report.HeldEvents > 0:
		p.leftReason = append(p.leftReason, Leftover{
			What: fmt.Sprintf("%d held events", report.HeldEvents), Why: fmt.Sprintf("%d keys blocked, the others wait for a retry", report.BlockedKeys),
		})
	}
	if err != nil {
		return
	}
	for _, l := range report.LeftOut {
		why := l.Reason
		if l.Hint != "" {
			why += " (hint: " + l.Hint + ")"
		}
		p.leftReason = append(p.leftReason, Leftover{What: fmt.Sprintf("%d rows are left out", l.Events), Why: why})
	}
}
