package destinations

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/naming"
)

// Router owns the topics, destinations and outlets that a pump has met, and finds them for a row.
type Router struct {
	*env.Env
	Routes []*routing.Route
	Pauses *Pauses
	// buffered returns the names of the topics that have rows in the buffer.
	buffered func() map[string]bool

	// While moving is set, next are the routes that will replace routes (rerouter.go).
	Moving bool
	next   []*routing.Route

	Topics       map[string]*state.Topic
	waiting      map[string]state.TopicWait // the topics that wait for something other than a destination
	Destinations map[string]*state.Destination
	Outlets      map[string]*state.Outlet
	brokerLoads  map[string]*admit.Load // by the broker's name
	// Unused entries are pruned when their number reaches these limits.
	topicLimit, destinationLimit int
}

// KeptUnused is how many unused topics, and how many unused destinations, are remembered.
const KeptUnused = 1000

func NewRouter(e *env.Env, routes []*routing.Route, p *Pauses, buffered func() map[string]bool) *Router {
	return &Router{
		Env: e, Routes: routes, Pauses: p, buffered: buffered,
		Topics: map[string]*state.Topic{}, Destinations: map[string]*state.Destination{}, Outlets: map[string]*state.Outlet{},
		brokerLoads: map[string]*admit.Load{}, waiting: map[string]state.TopicWait{},
	}
}

// Reset forgets the topics. Destinations stay, because one that is down is still down.
func (r *Router) Reset() {
	r.Topics, r.waiting, r.topicLimit = map[string]*state.Topic{}, map[string]state.TopicWait{}, 0
}

// SetWait begins or ends one reason for which a topic waits.
func (r *Router) SetWait(name string, reason state.TopicWait, waits bool) {
	if waits {
		r.waiting[name] |= reason
	} else if r.waiting[name] &^= reason; r.waiting[name] == 0 {
		delete(r.waiting, name)
	}
}

// Waits reports whether the topic of a queue has such a reason.
func (r *Router) Waits(q *state.Queue) bool { return r.waiting[q.Topic.Name] != 0 }

func (r *Router) Topic(name string) *state.Topic {
	if t := r.Topics[name]; t != nil {
		return t
	}
	r.pruneTopics()
	t := r.Parse(name)
	t.Route = r.Match(r.Routes, t)
	t.Moving, r.Topics[name] = r.moves(t), t
	if t.Moving {
		return t
	}
	switch {
	case t.Route == nil && t.Branch != "":
		r.Log.Warn("no route", naming.TopicAttr(name), "hint", routing.MissingBranch(t.Base, t.Branch).Hint)
	case t.Route == nil:
		r.Log.Warn("no route", "topic", name, "hint", "add a route for the topic; its events wait")
	case t.Route.Address.Static():
		t.Dest = r.Destination(t, &driver.Row{Key: driver.Key{Topic: name}})
		t.Dest.Fixed = true
	}
	return t
}

// Parse returns a topic that has only its names.
func (r *Router) Parse(name string) *state.Topic {
	base, branch := naming.CutBranch(name)
	t := &state.Topic{Name: name, Base: base, Branch: branch, Written: base}
	if _, ok := r.DB.Store.(driver.MultiSchema); ok {
		t.Schema, t.Written = naming.SplitTopic(base)
	}
	return t
}

// Match returns the first of the routes that takes a topic, or nil.
func (r *Router) Match(routes []*routing.Route, t *state.Topic) *routing.Route {
	return state.MatchRoute(routes, r.DB.Name, t)
}

// Route returns the topic of a row that is due, or nil if the topic has no route.
func (r *Router) Route(row *driver.Row) *state.Topic {
	t := r.Topic(row.Topic)
	if t.Route == nil {
		t.Unroutable = true
		return nil
	}
	t.Met = true
	return t
}

// BusyTopics lists the topics with a route that have had events within a lease. While the relay
// reads the outbox, a topic that its reads leave out counts as having some.
func (r *Router) BusyTopics(reads bool, now time.Time) (names []string) {
	for name, t := range r.Topics {
		if t.Met || reads && t.Route != nil && r.Unread(t) {
			t.Met, t.Busy = false, now
		}
		if now.Sub(t.Busy) < r.Cfg.Lease {
			names = append(names, name)
		}
	}
	return names
}

func (r *Router) Destination(t *state.Topic, row *driver.Row) *state.Destination {
	if t.Dest != nil {
		return t.Dest
	}
	rt, name := t.Route, t.DestinationName(r.DB.Name, row)
	id := rt.Broker + "\x00" + name
	if rt.Resolve != "" { // a failing query must not pause other routes to the same place
		id += "\x00" + rt.Resolve
	}
	if rt.IsBranch() { // nor must a branch share its circuit or its queue with another
		id += naming.CopyMark + t.Branch
	}
	d := r.Destinations[id]
	if d == nil {
		r.pruneDestinations()
		d = &state.Destination{ID: id, Name: name, Branch: t.Branch, BrokerName: rt.Broker, Outlet: r.outlet(id, rt)}
		r.Destinations[id] = d
	}
	d.LastTopic = t
	d.Dynamic = d.Dynamic || !rt.Address.Static()
	d.Private = d.Dynamic && (d.Private || rt.Destination != "{header."+env.HeaderTopic+"}")
	return d
}

func (r *Router) outlet(id string, rt *routing.Route) *state.Outlet {
	broker := rt.Adapter
	if Mixes(broker) {
		if id = rt.Broker; rt.Resolve != "" {
			id += "\x00\x00" + rt.Resolve
		}
		if rt.IsBranch() { // two copies of an event have one identity and one key, so no batch may hold both
			id += "\x00\x00" + naming.CopyMark + rt.Rule.Name
		}
	}
	if r.brokerLoads[rt.Broker] == nil {
		r.brokerLoads[rt.Broker] = &admit.Load{}
	}
	if r.Outlets[id] == nil {
		load := state.OutletLoad{BrokerLoad: r.brokerLoads[rt.Broker]}
		r.Outlets[id] = &state.Outlet{Broker: broker, Query: rt.Resolve, Concurrency: routing.ConcurrencyOf(broker), OutletLoad: load}
	}
	return r.Outlets[id]
}

func Mixes(b driver.Broker) bool {
	m, ok := b.(driver.Mixer)
	return ok && m.MixesDestinations()
}

// Paused reports whether no row of a topic may be sent.
func (r *Router) Paused(t *state.Topic) bool {
	return t.Route == nil || t.Moving || r.Pauses.Topic(t) || t.Dest != nil && r.Pauses.Blocks(t.Dest) ||
		len(r.waiting) > 0 && r.waiting[t.Name] != 0
}

// Unread reports whether reads leave a topic out.
func (r *Router) Unread(t *state.Topic) bool { return r.Paused(t) || t.Dest != nil && t.Dest.Evicted }

// Excluded lists the topics that a fetch must leave out.
func (r *Router) Excluded() (names []string) {
	for name, t := range r.Topics {
		if r.Unread(t) {
			names = append(names, name)
		}
	}
	for p := range r.Pauses.Active {
		if p.Kind == "topic" && r.Topics[p.Name] == nil {
			names = append(names, p.Name)
		}
	}
	return names
}

// Probing lists the topics whose only destination is half-open.
func (r *Router) Probing() (names []string) {
	for name, t := range r.Topics {
		if t.Dest != nil && t.Dest.IsHalfOpen() {
			names = append(names, name)
		}
	}
	return names
}

// pruneTopics forgets unused topics. Topic names made of ids would otherwise fill the memory
// and slow each fetch. A topic stays while fetches must exclude it, or while its destination
// is not idle.
func (r *Router) pruneTopics() {
	if len(r.Topics) < max(KeptUnused, r.topicLimit) {
		return
	}
	for _, d := range r.Destinations {
		d.Fixed = false
	}
	used := r.buffered()
	for name, t := range r.Topics {
		if !r.Unread(t) && !used[name] && (t.Dest == nil || t.Dest.Idle()) {
			delete(r.Topics, name)
		} else if t.Dest != nil {
			t.Dest.Fixed = true
		}
	}
	r.topicLimit = 2 * len(r.Topics)
}

func (r *Router) pruneDestinations() {
	if len(r.Destinations) < max(KeptUnused, r.destinationLimit) {
		return
	}
	for id, d := range r.Destinations {
		if d.Fixed || !d.Idle() {
			continue
		}
		delete(r.Destinations, id)
		if o := r.Outlets[id]; o == d.Outlet && o.Batches == 0 && !o.Active {
			delete(r.Outlets, id)
		}
	}
	r.destinationLimit = 2 * len(r.Destinations)
}

// BeginMove pauses the topics that have another route in next (rerouter.go).
func (r *Router) BeginMove(next []*routing.Route) {
	r.next, r.Moving = next, true
	for _, t := range r.Topics {
		t.Moving = r.moves(t)
	}
}

func (r *Router) moves(t *state.Topic) bool {
	return t.Moving || r.Moving && r.Match(r.next, t) != t.Route
}

// EndMove puts the next routes in force, and reports whether any topic has moved. It removes and
// returns the destinations that only such topics used. Nothing would probe them again, so an
// outage there would be reported forever.
func (r *Router) EndMove() (moved bool, unused []*state.Destination) {
	fixed, outlets := map[*state.Destination]bool{}, map[*state.Outlet]bool{}
	for name, t := range r.Topics {
		if t.Moving {
			moved = true
			delete(r.Topics, name)
		} else {
			fixed[t.Dest] = true
		}
	}
	for id, d := range r.Destinations {
		busy := fixed[d] || d.Queued > 0 || d.Load.Batches > 0
		if !r.moves(d.LastTopic) || busy && r.keepsBroker(d) {
			outlets[d.Outlet] = true
			continue
		}
		delete(r.Destinations, id)
		unused = append(unused, d)
	}
	maps.DeleteFunc(r.Outlets, func(_ string, o *state.Outlet) bool { return !outlets[o] })
	r.Routes, r.next, r.Moving = r.next, nil, false
	return moved, unused
}

func (r *Router) keepsBroker(d *state.Destination) bool {
	return slices.ContainsFunc(r.next, func(rt *routing.Route) bool {
		return rt.Broker == d.BrokerName && routing.Identical(rt.Adapter, d.Outlet.Broker)
	})
}

// This file has what a relay tells operators about its names (internal/operate/names.go).

// AnnouncedNames returns the names of the routes in use.
func (r *Router) AnnouncedNames() (all []selfreport.RouteNames) {
	_, hasSchemas := r.DB.Store.(driver.MultiSchema)
	for _, rt := range r.Routes {
		if !rt.IsConfigured() || rt.Schema != "" && !hasSchemas {
			continue
		}
		names := selfreport.RouteNames{Topic: rt.Topic, Schema: rt.Schema}
		for _, b := range rt.Given.Branches {
			selective := b.Type != "" || len(b.WhenHeaders) > 0
			names.Exits = append(names.Exits, selfreport.Exit{Name: b.Name, Formerly: b.Formerly, Retired: b.Retired, Selective: selective})
		}
		if names.Exits == nil {
			names.Exits = []selfreport.Exit{{Formerly: rt.Given.Formerly}}
		}
		all = append(all, names)
	}
	return selfreport.FirstNames(all)
}

// HasDestination reports whether a pause of that name holds a destination that the relay has met,
// or that a route is certain to have. For a pattern, it tries the topic of the same name.
func (r *Router) HasDestination(name string) bool {
	named := func(d *state.Destination) bool { return d.BrokerName != "" && (d.Name == name || d.FullName() == name) }
	for _, d := range r.Destinations {
		if named(d) {
			return true
		}
	}
	return slices.ContainsFunc(r.Routes, func(rt *routing.Route) bool {
		written := strings.TrimPrefix(name, rt.Broker+"/")
		if !naming.MatchTopic(rt.Topic, written) || strings.Trim(rt.Topic, "*") == "" { // a route for all topics matches every typo
			written = rt.Topic
		}
		t := &state.Topic{Name: written, Base: written, Written: written, Route: rt}
		return named(&state.Destination{Name: t.DestinationName(r.DB.Name, &driver.Row{}), BrokerName: rt.Broker})
	})
}
