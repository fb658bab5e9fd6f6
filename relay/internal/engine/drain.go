package engine

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/naming"
	"github.com/postrider/postrider/relay/internal/spec"
)

// drained reports whether a Drain in which relays share lanes is over, and how.
func (p *pump) drained(now time.Time) (env.Ending, bool) {
	m := p.membership
	switch {
	case m.KeptOut():
		return env.GivenUp, true
	case !p.idle(now):
	case m.Serves() && m.LanesToFetch() == nil:
		return env.Complete, true
	case m.Vacancy.Err != nil:
		return env.GivenUp, true
	case m.Busy || m.Vacancy.Pending() || len(m.Members) < 2:
	case p.Pass.Empty:
		return env.Complete, true
	default:
		p.Pass.AwaitOthers(now)
	}
	return env.GivenUp, p.Pass.Exhausted(cmp.Or(m.Err, p.Health.Err), now)
}

// idle reports whether this relay's lanes need no more work. Nothing is buffered or in flight, and
// the last fetch, sent after the last change, found nothing.
func (p *pump) idle(now time.Time) bool {
	switch {
	case len(p.dispatcher.InFlight) > 0 || !p.settler.Idle() || p.changes.Reading() || p.maintenance.Running:
		return false
	case !p.membership.Serves():
		return true
	case p.keyScan.Busy() || p.heldKeys.Busy() || len(p.buffer.Items) > p.evictor.Stranded() || !p.reader.Empty || p.breaker.AwaitsTry():
		return false
	case p.records.Busy() || p.splitting.Resting():
		return false
	case p.reader.EmptyAt == p.changes.Count || len(p.buffer.Items) > 0: // stranded rows may leave no room for a fetch
		return true
	case !p.poller.Soon:
		p.poller.FetchSoon()
		p.Loop.WakeBy(now)
	}
	return false
}

// leftovers says why due events remain after a Drain.
func (p *pump) leftovers(ctx context.Context, end env.Ending) []spec.Leftover {
	if end == env.Interrupted {
		return nil
	}
	if p.membership.KeptOut() {
		return []spec.Leftover{{What: "all events", Why: errclass.SafeError(p.membership.Err)}}
	}
	left := slices.Concat(p.Obstacles(), unservedSchemas(p.DB.Store))
	if err := p.membership.Vacancy.Err; err != nil && p.DB.Claim != spec.ClaimCompeting {
		return append(left, spec.Leftover{What: "the events of missing lanes", Why: errclass.CauseOf(err)})
	}
	if _, counts := p.DB.Store.(driver.Reporter); !counts && end == env.GivenUp {
		return append(left, spec.Leftover{What: "an unknown number of events", Why: p.hindrance()})
	}
	report, err := env.FinalReport(ctx, p.DB.Store)
	if err != nil {
		return append(left, spec.Leftover{What: "held events", Why: "not known: " + errclass.SafeError(err)})
	}
	left = append(left, leftInStore(report)...)
	// After a complete pass, the events that were written since are no failure.
	overlooked := len(left) == 0 && report.OldestPendingSeconds > time.Since(p.Loop.Started).Seconds()
	if report.PendingEvents > 0 && (end == env.GivenUp || overlooked) {
		left = append(left, spec.Leftover{What: naming.Plural(report.PendingEvents, "pending event", "pending events"), Why: p.hindrance()})
	}
	return left
}

// hindrance is the likeliest reason for which a Drain has left pending events.
func (p *pump) hindrance() string {
	m := p.membership
	switch {
	case p.Pass.Err != nil:
		return errclass.CauseOf(p.Pass.Err)
	case m.Balancer.Standby() != nil:
		return errclass.CauseOf(m.Balancer.Standby())
	case len(m.Members) > 1:
		return "the outbox is shared with " + naming.Plural(len(m.Members)-1, "other relay", "other relays")
	case p.DB.Claim == spec.ClaimCompeting:
		return "rows are locked by another session, or new events or retries kept coming"
	}
	return "new events or retries kept coming"
}

// Obstacles lists the unavailable destinations, the topics without a route, and the pauses.
func (p *pump) Obstacles() (left []spec.Leftover) {
	for _, d := range p.breaker.Unavailable() {
		what := "destination " + d.Name
		if d.Branch != "" {
			what += " of branch " + d.Branch
		}
		left = append(left, spec.Leftover{What: what, Why: "unavailable: " + d.Cause})
	}
	for name, t := range p.router.Topics {
		if t.Unroutable && t.Branch == "" {
			left = append(left, spec.Leftover{What: "topic " + name, Why: "no route"})
		}
	}
	for paused := range p.pauses.Active {
		left = append(left, spec.Leftover{What: paused.String(), Why: "paused until somebody resumes it"})
	}
	return append(left, p.records.Leftovers()...)
}

// leftInStore lists the held events of a store, and the rows that it leaves out.
func leftInStore(report driver.Report) (left []spec.Leftover) {
	if report.HeldEvents > 0 {
		left = append(left, spec.Leftover{
			What: naming.Plural(report.HeldEvents, "held event", "held events"),
			Why:  naming.Plural(report.BlockedKeys, "key", "keys") + " blocked, the others wait for a retry",
		})
	}
	for _, l := range report.LeftOut {
		why := l.Reason
		if l.Hint != "" {
			why += " (hint: " + l.Hint + ")"
		}
		left = append(left, spec.Leftover{What: naming.Plural(l.Events, "row is", "rows are") + " left out", Why: why})
	}
	return left
}

// unservedSchemas lists the schemas of a store whose events cannot be sent.
func unservedSchemas(store driver.Store) (left []spec.Leftover) {
	if schemas, ok := store.(driver.MultiSchema); ok {
		for _, t := range schemas.Troubles() {
			if !t.Served {
				left = append(left, spec.Leftover{What: "schema " + t.Schema, Why: t.Problem})
			}
		}
	}
	return left
}
