package relay

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"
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
func (r *Relay) Reload(load func() (Config, error)) (released <-chan struct{}, err error) {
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
	brokers map[string]Broker
	routes  []*route
}

// reconcile replaces the topology, and keeps what is unchanged. finish waits until the rest is
// no longer in use.
func (r *Relay) reconcile(next Config) (finish func(), err error) {
	cfg := r.cfg
	cfg.Databases, cfg.Brokers, cfg.Routes, cfg.Memory = next.Databases, maps.Clone(next.Brokers), next.Routes, next.Memory
	cfg.Targets = next.Targets
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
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
		plan := newPlan(&cfg, db.Name, routes)
		if p := old.pump(db.Name); p != nil && p.db.continuesAs(db) {
			p.plans.offer(plan)
			p.loop.nudge()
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
	if i := slices.IndexFunc(t.pumps, func(p *pump) bool { return p.db.Name == database }); i >= 0 {
		return t.pumps[i]
	}
	return nil
}

// compile returns the routes of cfg, and what follows them in a list of routes (branch_route.go).
// A route that t has too keeps its address, by which a router recognizes it.
func (t *topology) compile(cfg *Config) ([]*route, error) {
	inUse := map[[2]string][]*route{}
	for _, r := range t.routes {
		name := [2]string{r.Topic, r.rule.name}
		inUse[name] = append(inUse[name], r)
	}
	reuse := func(r *route) *route {
		similar := inUse[[2]string{r.Topic, r.rule.name}]
		if at := slices.IndexFunc(similar, r.equal); at >= 0 {
			return similar[at]
		}
		return r
	}
	routes := make([]*route, len(cfg.Routes))
	for i, r := range cfg.Routes {
		compiled, err := compileRoute(r, cfg.Brokers[r.Broker])
		if err == nil {
			err = compiled.attach(cfg.Brokers, reuse)
		}
		if err != nil {
			return nil, err
		}
		routes[i] = reuse(compiled)
	}
	return withBranches(slices.Concat(routes, t.outgoing(cfg, routes))), nil
}

// equal compares branches by their addresses.
func (r *route) equal(o *route) bool {
	if r.given.Serializer != nil && !identical(r.given.Serializer, o.given.Serializer) { // DeepEqual must not read its state
		return false
	}
	return r.Database == o.Database && r.age == o.age && identical(r.broker, o.broker) && reflect.DeepEqual(r.settings(), o.settings()) &&
		reflect.DeepEqual(r.rule, o.rule) && slices.Equal(r.branches, o.branches) && maps.Equal(r.takers, o.takers)
}

// continuesAs reports whether the pump of d can serve next.
func (d Database) continuesAs(next Database) bool {
	next.Read = d.Read
	return identical(d, next)
}

// identical is == without its panic. An adapter that cannot be compared counts as changed.
func identical(a, b any) bool { return reflect.ValueOf(a).Comparable() && a == b }
