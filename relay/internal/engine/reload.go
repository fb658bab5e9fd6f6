package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/spec"
)

// Reload takes Databases, Brokers, Routes, Targets and Memory from the configuration that load
// returns, also while Run is running. All other settings stay as New got them. If load fails, or New
// would, nothing changes and [Status].ReloadFailed is set. Reload also fails during a Drain.
//
// A database keeps its lease and its buffer if it has the same Store value and the same settings,
// apart from Read. Any other stops as at the end of Run, before its successor starts. A topic
// whose route or Broker value changes is paused until its batches in flight have returned.
//
// A branch that the new routes lack still delivers the copies that wait for it, while its Broker
// value stays configured. If that goes too and such copies wait, Reload fails. It also fails if the
// new routes need a privilege that an open database refuses. A relay whose branches or kinds of
// target change stands by until no other relay has the former ones.
//
// Reload does not wait for any of that. It closes released when the caller may close the stores
// and brokers that are no longer configured. The next Reload waits until then before it calls load.
func (r *Relay) Reload(load func() (spec.Config, error)) (released <-chan struct{}, err error) {
	r.reloading <- struct{}{}
	var finish func()
	cfg, err := load()
	if err == nil {
		finish, err = r.reconcile(cfg)
	}
	if r.reloadFailed.Store(err != nil); err != nil {
		<-r.reloading
		return nil, err
	}
	done := make(chan struct{})
	go func() {
		finish()
		close(done)
		<-r.reloading
	}()
	return done, nil
}

// topology is what a relay serves. It is replaced, never changed.
type topology struct {
	pumps   []*pump // in the order of the configuration
	brokers map[string]driver.Broker
	routes  []*routing.Route
}

// reconcile replaces the topology, and keeps what is unchanged. finish waits until the rest is
// no longer in use.
func (r *Relay) reconcile(next spec.Config) (finish func(), err error) {
	cfg := r.cfg
	cfg.Databases, cfg.Brokers, cfg.Routes, cfg.Memory = next.Databases, maps.Clone(next.Brokers), next.Routes, next.Memory
	cfg.Targets = next.Targets
	cfg = routing.ConfigWithDefaults(cfg)
	if err := routing.ValidateConfig(cfg); err != nil {
		return nil, err
	}
	old := r.topology.Load()
	routes, err := old.compile(&cfg)
	if err == nil {
		err = old.checkStranded(&cfg, routes)
	}
	if err == nil {
		err = old.checkPrivileges(&cfg, routes)
	}
	if err != nil {
		return nil, err
	}

	r.lifecycle.Lock()
	defer r.lifecycle.Unlock()
	run := r.supervisor
	if run != nil && run.once {
		return nil, errors.New("a relay cannot be reloaded during a Drain")
	}
	var added time.Time
	if len(old.pumps) > 0 {
		added = time.Now()
	}
	pumps := make([]*pump, len(cfg.Databases))
	for i, db := range cfg.Databases {
		plan := routing.NewPlan(&cfg, db.Name, routes)
		if p := old.pump(db.Name); p != nil && continuesAs(p.DB, db) {
			p.plans.Offer(plan)
			p.Loop.Nudge()
			p.setRead(db.Read)
			pumps[i] = p
		} else {
			pumps[i] = newPump(r, db, plan, added)
		}
	}
	t := &topology{pumps: pumps, brokers: cfg.Brokers, routes: routes}
	r.topology.Store(t)
	if run == nil {
		return func() {}, nil
	}
	return run.follow(t), nil
}

// pump returns the pump of a database, or nil.
func (t *topology) pump(database string) *pump {
	if i := slices.IndexFunc(t.pumps, func(p *pump) bool { return p.DB.Name == database }); i >= 0 {
		return t.pumps[i]
	}
	return nil
}

// compile returns the routes of cfg, and what follows them in a list of routes (branch_route.go).
// A route that t has too keeps its address, by which a router recognizes it.
func (t *topology) compile(cfg *spec.Config) ([]*routing.Route, error) {
	inUse := map[[2]string][]*routing.Route{}
	for _, r := range t.routes {
		name := [2]string{r.Topic, r.Rule.Name}
		inUse[name] = append(inUse[name], r)
	}
	reuse := func(r *routing.Route) *routing.Route {
		similar := inUse[[2]string{r.Topic, r.Rule.Name}]
		if at := slices.IndexFunc(similar, r.Equal); at >= 0 {
			return similar[at]
		}
		return r
	}
	routes := make([]*routing.Route, len(cfg.Routes))
	for i, r := range cfg.Routes {
		compiled, err := routing.CompileRoute(r, cfg.Brokers[r.Broker])
		if err == nil {
			err = compiled.Attach(cfg.Brokers, reuse)
		}
		if err != nil {
			return nil, err
		}
		routes[i] = reuse(compiled)
	}
	return routing.WithBranches(slices.Concat(routes, t.outgoing(cfg, routes))), nil
}

// continuesAs reports whether the pump of d can serve next.
func continuesAs(d spec.Database, next spec.Database) bool {
	next.Read = d.Read
	return routing.Identical(d, next)
}

// Routes returns a copy of the routes in the order in which they are matched, with their
// defaults filled in. Headers and destinations may contain credentials.
func (r *Relay) Routes() []spec.Route {
	current := r.topology.Load().configured()
	routes := make([]spec.Route, len(current))
	for i, compiled := range current {
		routes[i] = compiled.Settings()
		for _, b := range compiled.BranchRoutes {
			branch := spec.Branch{Name: b.Rule.Name, Type: b.Rule.Typ, WhenHeaders: maps.Clone(b.Rule.Headers), Retired: b.Rule.Retired, Route: b.Settings()}
			branch.Topic, branch.Database, branch.Schema = "", "", ""
			routes[i].Branches = append(routes[i].Branches, branch)
		}
	}
	return routes
}

// SetRead changes [Database].Read, also while the relay runs: no event is lost, repeated
// or overtaken by that. It fails for an unknown database, and where New would.
func (r *Relay) SetRead(database, read string) error {
	p := r.topology.Load().pump(database)
	if p == nil {
		return fmt.Errorf("no database is named %q", database)
	}
	if err := routing.CanRead(p.DB, read); err != nil {
		return fmt.Errorf("database %q: read: %w", database, err)
	}
	p.setRead(read)
	return nil
}

// setRead runs outside the loop.
func (p *pump) setRead(read string) {
	if p.read.Set(p.DB, read) {
		p.Log.Info("read changed", "read", read)
		p.Loop.Call(context.Background(), func() { p.membership.RenewSoon() })
	}
}
