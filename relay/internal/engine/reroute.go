package engine

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/dispatch"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/naming"
	"github.com/postrider/postrider/relay/internal/spec"
)

// rerouter moves a running pump to the latest plan. It owns the progress of that move.
//
//	new plan ──► topics whose route changes are paused ──► their batches return ──► new routes
//
// The waiting rows of those topics are dropped, as for an operator's pause, and fetched again
// afterwards. No batch is cancelled, and no key is in flight on two routes at once, so no event
// is repeated or overtaken. Other topics, the lease and the store's connections are not affected.
type rerouter struct {
	*env.Env
	plans      *routing.Plans
	router     *destinations.Router
	buffer     *buffer.Buffer
	changes    *buffer.Changes
	breaker    *destinations.Breaker
	dispatcher *dispatch.Dispatcher
	records    *branches.BranchRegistry
	membership *membership.Membership
	readAgain  func(now time.Time)

	plan *routing.Plan // the latest that it has seen
}

func (r *rerouter) step(now time.Time) {
	if next := r.plans.Latest.Load(); next != r.plan {
		r.plan = next
		r.Share.Replace(next.Share)
		r.router.BeginMove(next.Routes)
		r.membership.Rerouted(now)
		r.buffer.DropWhere(func(q *state.Queue) bool { return q.Topic.Moving })
	}
	if !r.router.Moving || r.awaitsBatch() {
		return
	}
	moved, unused := r.router.EndMove()
	for _, d := range unused {
		r.breaker.Forget(d)
	}
	if r.records.Rerouted(now); moved {
		r.changes.Gap()
		r.readAgain(now)
		r.Loop.WakeBy(now)
	}
	r.plan.MarkApplied()
}

// awaitsBatch reports whether events may be in flight on a route that is being replaced.
func (r *rerouter) awaitsBatch() bool {
	for b := range r.dispatcher.InFlight {
		if slices.ContainsFunc(b.Items, func(it *state.Item) bool { return it.Queue.Topic.Moving }) {
			return true
		}
	}
	return r.dispatcher.Forgotten > 0
}

// # Branches that a reload removes
//
// Copies may wait for a branch that the new routes lack. The old routes therefore stay behind the
// new ones, for copies alone, as long as their broker is configured and unchanged. A reload that
// takes that broker away is refused while such copies wait.

// keptReloads is the number of earlier configurations whose branches stay.
const keptReloads = 8

// outgoing returns the earlier routes that stay behind next, which are the routes of cfg.
func (t *topology) outgoing(cfg *spec.Config, next []*routing.Route) (kept []*routing.Route) {
	configured := t.configured()
	older := 0
	if !slices.Equal(configured, next) && slices.ContainsFunc(configured, func(r *routing.Route) bool { return len(r.Takers) > 0 }) {
		older = 1
	}
	for _, r := range t.routes {
		if age := r.Age + older; !r.IsBranch() && age > 0 && age <= keptReloads {
			kept = append(kept, aged(r, cfg, age))
		}
	}
	return kept
}

// configured returns the routes that are [Config].Routes.
func (t *topology) configured() []*routing.Route {
	if end := slices.IndexFunc(t.routes, func(r *routing.Route) bool { return !r.IsConfigured() }); end >= 0 {
		return t.routes[:end]
	}
	return t.routes
}

// aged returns a route that only leads copies to their branches. A branch that cfg cannot serve
// keeps its name, so that its copies do not go by a still earlier route.
func aged(r *routing.Route, cfg *spec.Config, age int) *routing.Route {
	takers := make(map[string]*routing.Route, len(r.Takers))
	for name, b := range r.Takers {
		if takers[name] = nil; b != nil && serves(*cfg, b) {
			takers[name] = b
		}
	}
	return &routing.Route{
		Route:   spec.Route{Topic: r.Topic, Database: r.Database, Schema: r.Schema},
		Address: r.Address, Encoder: r.Encoder, Adapter: routing.Splits, Fork: routing.Fork{Takers: takers}, Age: age,
	}
}

// serves reports whether a branch of an earlier configuration still leads to the same place.
func serves(c spec.Config, b *routing.Route) bool {
	valid := b.Adapter == routing.Drops || routing.Identical(b.Adapter, c.Brokers[b.Broker])
	routing.ValidateRoute(c, func(string, string, ...any) { valid = false }, "", b.Given)
	return valid
}

// losesBranches reports whether next lacks a branch for some pattern of topics.
func (t *topology) losesBranches(next []*routing.Route) bool {
	type branch struct{ database, schema, topic, name string }
	lost := map[branch]bool{}
	each := func(routes []*routing.Route, do func(branch)) {
		for _, r := range routes {
			if r.IsBranch() {
				do(branch{r.Database, r.Schema, r.Topic, r.Rule.Name})
			}
		}
	}
	each(t.routes, func(b branch) { lost[b] = true })
	each(next, func(b branch) { delete(lost, b) })
	return len(lost) > 0
}

// checkStranded returns an error if next would leave copies without a route. It asks the databases
// only if a branch is lost.
func (t *topology) checkStranded(cfg *spec.Config, next []*routing.Route) error {
	if !t.losesBranches(next) {
		return nil
	}
	for _, d := range cfg.Databases {
		p := t.pump(d.Name)
		if p == nil || !p.plans.InUse.Load() {
			continue
		}
		ctx, cancel := context.WithTimeout(p.withLimits(context.Background()), eventloop.FetchTimeout)
		report, err := env.FinalReport(ctx, p.DB.Store)
		if cancel(); err != nil {
			return p.named(fmt.Errorf("count the events of the branches that the new routes remove: %w", err))
		}
		if stranded := strandedBy(p.Env, report, t.routes, next); stranded != "" {
			topic, branch := naming.CutBranch(stranded)
			return p.named(fmt.Errorf(`events of topic %q wait for the branch %q, which the new routes remove together with its broker `+
				`(keep the broker until they are delivered, or give a successor "formerly: %[2]s")`, topic, branch))
		}
	}
	return nil
}

// strandedBy returns the topic of some copies that have a route in old and none in next, or "".
// Events that are not split yet count too, because that may happen at any moment.
func strandedBy(e *env.Env, report driver.Report, old, next []*routing.Route) string {
	names := destinations.Router{Env: e}
	for _, waiting := range report.Topics {
		rt := names.Match(old, names.Parse(waiting.Topic))
		if rt == nil || waiting.PendingEvents == 0 {
			continue
		}
		copies := []string{waiting.Topic}
		for _, b := range rt.BranchRoutes {
			if !b.Rule.Retired {
				copies = append(copies, naming.CopyTopic(waiting.Topic, b.Rule.Name))
			}
		}
		for _, name := range copies {
			if t := names.Parse(name); t.Branch != "" && names.Match(next, t) == nil {
				return name
			}
		}
	}
	return ""
}
