package relay

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/ability"
)

// privileges owns whether the database refuses what the routes need. It asks before the first
// renewal, and again while any relay of the outbox reports a refusal, which may then hold for all.
type privileges struct {
	*env
	router *router

	denied error
	next   time.Time
}

func (p *privileges) check(ctx context.Context) { p.denied = p.denial(ctx, p.router.routes) }

// heard follows each renewal.
func (p *privileges) heard(live []peer, now time.Time) {
	if now.Before(p.next) || !slices.ContainsFunc(live, func(m peer) bool { return m.Says != nil && m.Says.Denied != "" }) {
		return
	}
	p.next = now.Add(p.cfg.PublishTimeout)
	routes := p.router.routes
	p.loop.statement(p.cfg.PublishTimeout, func(ctx context.Context) func() {
		denied := p.denial(ctx, routes)
		return func() { p.denied = denied }
	})
}

// denial returns the first refusal of a statement that some routes need. An outage is none.
func (e *env) denial(ctx context.Context, routes []*route) error {
	ctx, cancel := context.WithTimeout(ctx, e.cfg.PublishTimeout)
	defer cancel()
	checker, checks := e.db.Store.(ability.BranchChecker)
	resolver, resolves := e.db.Store.(Resolver)
	for _, r := range routes {
		var err error
		if checks && r.record != "" {
			checks, err = false, checker.CheckBranches(ctx)
		} else if resolves && r.Resolve != "" {
			_, err = resolver.Resolve(ctx, r.Resolve, []RowID{{}}, func(RowID, []byte) error { return nil }) // no row has that id
		}
		if IsMisconfigured(err) || TroubleOf(err) == "database: missing right" {
			return fmt.Errorf("route %q: %w", r.Topic, err)
		}
	}
	return nil
}

// checkPrivileges returns an error if an open database refuses what the next routes need, and not
// what its present ones do.
func (t *topology) checkPrivileges(cfg *Config, next []*route) error {
	for _, d := range cfg.Databases {
		p := t.pump(d.Name)
		if p == nil || !p.plans.inUse.Load() || !identical(p.db.Store, d.Store) {
			continue
		}
		ctx := p.withLimits(context.Background())
		err := p.denial(ctx, newPlan(cfg, d.Name, next).routes)
		if err != nil && p.denial(ctx, p.plans.latest.Load().routes) == nil {
			return p.named(err)
		}
	}
	return nil
}
