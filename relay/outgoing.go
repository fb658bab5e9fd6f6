package relay

import (
	"context"
	"fmt"
	"slices"
)

// # Branches that a reload removes
//
// Copies may wait for a branch that the new routes lack. The old routes therefore stay behind the
// new ones, for copies alone, as long as their broker is configured and unchanged. A reload that
// takes that broker away is refused while such copies wait.

// keptReloads is the number of earlier configurations whose branches stay.
const keptReloads = 8

// outgoing returns the earlier routes that stay behind next, which are the routes of cfg.
func (t *topology) outgoing(cfg *Config, next []*route) (kept []*route) {
	configured := t.configured()
	older := 0
	if !slices.Equal(configured, next) && slices.ContainsFunc(configured, func(r *route) bool { return len(r.takers) > 0 }) {
		older = 1
	}
	for _, r := range t.routes {
		if age := r.age + older; !r.isBranch() && age > 0 && age <= keptReloads {
			kept = append(kept, r.aged(cfg, age))
		}
	}
	return kept
}

// configured returns the routes that are [Config].Routes.
func (t *topology) configured() []*route {
	if end := slices.IndexFunc(t.routes, func(r *route) bool { return !r.isConfigured() }); end >= 0 {
		return t.routes[:end]
	}
	return t.routes
}

// aged returns a route that only leads copies to their branches. A branch that cfg cannot serve
// keeps its name, so that its copies do not go by a still earlier route.
func (r *route) aged(cfg *Config, age int) *route {
	takers := make(map[string]*route, len(r.takers))
	for name, b := range r.takers {
		if takers[name] = nil; b != nil && cfg.serves(b) {
			takers[name] = b
		}
	}
	return &route{
		Route:   Route{Topic: r.Topic, Database: r.Database, Schema: r.Schema},
		address: r.address, encoder: r.encoder, broker: splits, fork: fork{takers: takers}, age: age,
	}
}

// serves reports whether a branch of an earlier configuration still leads to the same place.
func (c Config) serves(b *route) bool {
	valid := b.broker == drops || identical(b.broker, c.Brokers[b.Broker])
	c.validateRoute(func(string, string, ...any) { valid = false }, "", b.given)
	return valid
}

// losesBranches reports whether next lacks a branch for some pattern of topics.
func (t *topology) losesBranches(next []*route) bool {
	type branch struct{ database, schema, topic, name string }
	lost := map[branch]bool{}
	each := func(routes []*route, do func(branch)) {
		for _, r := range routes {
			if r.isBranch() {
				do(branch{r.Database, r.Schema, r.Topic, r.rule.name})
			}
		}
	}
	each(t.routes, func(b branch) { lost[b] = true })
	each(next, func(b branch) { delete(lost, b) })
	return len(lost) > 0
}

// checkStranded returns an error if next would leave copies without a route. It asks the databases
// only if a branch is lost.
func (t *topology) checkStranded(cfg *Config, next []*route) error {
	if !t.losesBranches(next) {
		return nil
	}
	for _, d := range cfg.Databases {
		p := t.pump(d.Name)
		if p == nil || !p.plans.inUse.Load() {
			continue
		}
		ctx, cancel := context.WithTimeout(p.withLimits(context.Background()), fetchTimeout)
		report, err := finalReport(ctx, p.db.Store)
		if cancel(); err != nil {
			return p.named(fmt.Errorf("count the events of the branches that the new routes remove: %w", err))
		}
		if stranded := p.strandedBy(report, t.routes, next); stranded != "" {
			topic, branch := CutBranch(stranded)
			return p.named(fmt.Errorf(`events of topic %q wait for the branch %q, which the new routes remove together with its broker `+
				`(keep the broker until they are delivered, or give a successor "formerly: %[2]s")`, topic, branch))
		}
	}
	return nil
}

// strandedBy returns the topic of some copies that have a route in old and none in next, or "".
// Events that are not split yet count too, because that may happen at any moment.
func (e *env) strandedBy(report Report, old, next []*route) string {
	names := router{env: e}
	for _, waiting := range report.Topics {
		rt := names.match(old, names.parse(waiting.Topic))
		if rt == nil || waiting.PendingEvents == 0 {
			continue
		}
		copies := []string{waiting.Topic}
		for _, b := range rt.branches {
			if !b.rule.retired {
				copies = append(copies, CopyTopic(waiting.Topic, b.rule.name))
			}
		}
		for _, name := range copies {
			if t := names.parse(name); t.branch != "" && names.match(next, t) == nil {
				return name
			}
		}
	}
	return ""
}
