package relay

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"
)

// ending is how a run ended.
type ending int

const (
	interrupted ending = iota // it was stopped, or a Drain failed
	complete                  // a Drain has seen that nothing more can be sent
	givenUp                   // only a count tells whether a Drain has left events
)

// drained reports whether a Drain in which relays share lanes is over, and how.
func (p *pump) drained(now time.Time) (ending, bool) {
	m := p.membership
	switch {
	case m.keptOut():
		return givenUp, true
	case !p.idle(now):
	case m.serves() && m.lanesToFetch() == nil:
		return complete, true
	case m.vacancy.err != nil:
		return givenUp, true
	case m.busy || m.vacancy.pending() || len(m.members) < 2:
	case p.pass.empty:
		return complete, true
	default:
		p.pass.awaitOthers(now)
	}
	return givenUp, p.pass.exhausted(cmp.Or(m.err, p.health.err), now)
}

// idle reports whether this relay's lanes need no more work. Nothing is buffered or in flight, and
// the last fetch, sent after the last change, found nothing.
func (p *pump) idle(now time.Time) bool {
	switch {
	case len(p.dispatcher.inFlight) > 0 || !p.settler.idle() || p.changes.reading() || p.maintenance.running:
		return false
	case !p.membership.serves():
		return true
	case p.keyScan.busy() || p.heldKeys.busy() || len(p.buffer.items) > p.evictor.stranded() || !p.reader.empty || p.breaker.awaitsTry():
		return false
	case p.records.busy() || p.splitting.resting():
		return false
	case p.reader.emptyAt == p.changes.count || len(p.buffer.items) > 0: // stranded rows may leave no room for a fetch
		return true
	case !p.poller.soon:
		p.poller.fetchSoon()
		p.loop.wakeBy(now)
	}
	return false
}

// leftovers says why due events remain after a Drain.
func (p *pump) leftovers(ctx context.Context, end ending) []Leftover {
	if end == interrupted {
		return nil
	}
	if p.membership.keptOut() {
		return []Leftover{{What: "all events", Why: safeError(p.membership.err)}}
	}
	left := slices.Concat(p.obstacles(), unservedSchemas(p.db.Store))
	if err := p.membership.vacancy.err; err != nil && p.db.Claim != ClaimCompeting {
		return append(left, Leftover{What: "the events of missing lanes", Why: causeOf(err)})
	}
	if _, counts := p.db.Store.(Reporter); !counts && end == givenUp {
		return append(left, Leftover{What: "an unknown number of events", Why: p.hindrance()})
	}
	report, err := finalReport(ctx, p.db.Store)
	if err != nil {
		return append(left, Leftover{What: "held events", Why: "not known: " + safeError(err)})
	}
	left = append(left, leftInStore(report)...)
	// After a complete pass, the events that were written since are no failure.
	overlooked := len(left) == 0 && report.OldestPendingSeconds > time.Since(p.loop.started).Seconds()
	if report.PendingEvents > 0 && (end == givenUp || overlooked) {
		left = append(left, Leftover{What: plural(report.PendingEvents, "pending event", "pending events"), Why: p.hindrance()})
	}
	return left
}

// hindrance is the likeliest reason for which a Drain has left pending events.
func (p *pump) hindrance() string {
	m := p.membership
	switch {
	case p.pass.err != nil:
		return causeOf(p.pass.err)
	case m.balancer.standby() != nil:
		return causeOf(m.balancer.standby())
	case len(m.members) > 1:
		return "the outbox is shared with " + plural(len(m.members)-1, "other relay", "other relays")
	case p.db.Claim == ClaimCompeting:
		return "rows are locked by another session, or new events or retries kept coming"
	}
	return "new events or retries kept coming"
}

// finalReport counts what a Drain has left. It is empty if the store cannot count.
func finalReport(ctx context.Context, store Store) (Report, error) {
	reporter, ok := store.(Reporter)
	if !ok {
		return Report{}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, longestStall)
	defer cancel()
	return reporter.Report(ctx)
}

func plural[N int | int64](n N, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

// obstacles lists the unavailable destinations, the topics without a route, and the pauses.
func (p *pump) obstacles() (left []Leftover) {
	for _, d := range p.breaker.unavailable() {
		what := "destination " + d.Name
		if d.Branch != "" {
			what += " of branch " + d.Branch
		}
		left = append(left, Leftover{What: what, Why: "unavailable: " + d.Cause})
	}
	for name, t := range p.router.topics {
		if t.unroutable && t.branch == "" {
			left = append(left, Leftover{What: "topic " + name, Why: "no route"})
		}
	}
	for paused := range p.pauses.active {
		left = append(left, Leftover{What: paused.String(), Why: "paused until somebody resumes it"})
	}
	return append(left, p.records.leftovers()...)
}

// leftInStore lists the held events of a store, and the rows that it leaves out.
func leftInStore(report Report) (left []Leftover) {
	if report.HeldEvents > 0 {
		left = append(left, Leftover{
			What: plural(report.HeldEvents, "held event", "held events"),
			Why:  plural(report.BlockedKeys, "key", "keys") + " blocked, the others wait for a retry",
		})
	}
	for _, l := range report.LeftOut {
		why := l.Reason
		if l.Hint != "" {
			why += " (hint: " + l.Hint + ")"
		}
		left = append(left, Leftover{What: plural(l.Events, "row is", "rows are") + " left out", Why: why})
	}
	return left
}
