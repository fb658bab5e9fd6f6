package relay

import (
	"context"
	"fmt"
	"slices"
)

// drained reports whether a Drain has nothing left to do. Nothing is buffered or in flight, and
// the last fetch, sent after the last change, found nothing.
func (p *pump) drained() bool {
	if p.membership.standsBy() || p.membership.keptOut() {
		return true
	}
	working := len(p.dispatcher.inFlight) > 0 || !p.settler.idle() || p.changes.reading() || p.maintenance.running ||
		p.keyScan.busy() || p.heldKeys.busy() || len(p.buffer.items) > p.evictor.stranded()
	return p.membership.serves() && !working && p.reader.empty && !p.breaker.awaitsProbe()
}

// leftovers says why due events may remain after a Drain in which relays share lanes.
func (p *pump) leftovers() (left []Leftover) {
	if p.membership.keptOut() {
		return []Leftover{{What: "all events", Why: safeError(p.membership.err)}}
	}
	if !p.membership.serves() {
		left = append(left, Leftover{What: "all lanes", Why: fmt.Sprintf("owned by %d other relays", max(0, len(p.membership.members)-1))})
	}
	return slices.Concat(left, p.obstacles(), unservedSchemas(p.db.Store))
}

// obstacles lists the unavailable destinations, the topics without a route, and the pauses.
func (p *pump) obstacles() (left []Leftover) {
	for _, d := range p.breaker.unavailable() {
		left = append(left, Leftover{What: "destination " + d.Name, Why: "unavailable: " + d.Cause})
	}
	for name, t := range p.router.topics {
		if t.unroutable {
			left = append(left, Leftover{What: "topic " + name, Why: "no route"})
		}
	}
	for paused := range p.pauses.active {
		left = append(left, Leftover{What: paused.String(), Why: "paused until somebody resumes it"})
	}
	return left
}

// leftInStore lists the held events of a store, and the rows that it leaves out.
func leftInStore(ctx context.Context, store Store) (left []Leftover) {
	reporter, ok := store.(Reporter)
	if !ok {
		return nil
	}
	report, err := reporter.Report(ctx)
	if err != nil {
		return []Leftover{{What: "held events", Why: "not known: " + safeError(err)}}
	}
	if report.HeldEvents > 0 {
		left = append(left, Leftover{
			What: fmt.Sprintf("%d held events", report.HeldEvents), Why: fmt.Sprintf("%d keys blocked, the others wait for a retry", report.BlockedKeys),
		})
	}
	for _, l := range report.LeftOut {
		why := l.Reason
		if l.Hint != "" {
			why += " (hint: " + l.Hint + ")"
		}
		left = append(left, Leftover{What: fmt.Sprintf("%d rows are left out", l.Events), Why: why})
	}
	return left
}
