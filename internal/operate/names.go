package operate

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
)

// # Names
//
// A branch can be renamed, become a plain route, or be removed, while its copies keep their old
// name. Every command asks [Names] what a name means now. The answer for a topic comes from the
// first of these sources that has the topic:
//
//  1. The routes that the relays in force announce.
//  2. The caller's routes, unless they lack a branch of the topic's record, and so may be outdated.
//  3. The record, which has neither former names nor conditions. Without one, the topic has no branches.

// Names resolves the names of an outbox's branches, as of one moment. It is not safe for concurrent
// use. The zero value knows no branch.
type Names struct {
	live, configured []selfreport.RouteNames
	stored           Branches
	// schema is the outbox's, or "" for a hub, which stands for all schemas.
	schema string
	// unannounced says that a relay in force announces no names.
	unannounced bool
	routings    map[string]Routing
}

// Source says where a [Routing] comes from.
type Source int

// The sources.
const (
	FromRecord Source = iota
	FromConfiguration
	FromRelay
)

// Routing is how the events of one topic leave the outbox now.
type Routing struct {
	Exits  []selfreport.Exit
	Source Source
	// Recorded are the branches into which the topic's events are split.
	Recorded []string
}

// Names reads the records of branches and the relays' announcements.
func (r Reader) Names(ctx context.Context) (*Names, error) {
	traits := r.backend.Traits()
	if traits.Adopted {
		return &Names{}, nil
	}
	n := &Names{configured: r.configured}
	if traits.Schema != r.hub {
		n.schema = traits.Schema
	}
	// A role that may not read the leases still has the other sources.
	leases, _ := r.inForce(ctx)
	for _, l := range leases {
		names := l.report().Fleet.Names
		n.live, n.unannounced = append(n.live, names...), n.unannounced || names == nil
	}
	controls, err := r.backend.Monitor().Controls(ctx)
	n.stored = BranchesOf(controls)
	return n, err
}

// inForce returns the live relays that have announced themselves, without those that stand by
// with other routes.
func (r Reader) inForce(ctx context.Context) ([]Lease, error) {
	o := Outbox{Backend: r.backend}
	hub, err := HubOf(ctx, o, r.hub)
	if err != nil {
		return nil, err
	}
	leases, err := Waits{Outbox: o, Hub: hub}.monitor().Leases(ctx)
	leases = slices.DeleteFunc(leases, func(l Lease) bool { return l.report().Fleet == nil || l.expired(0) })
	yields := func(l Lease) bool { return slices.Contains(l.report().Unreachable, selfreport.Yields) }
	if others := slices.DeleteFunc(slices.Clone(leases), yields); len(others) > 0 {
		return others, err
	}
	return leases, err
}

// expired takes the length of the lease for a relay that has not announced its own.
func (l Lease) expired(length time.Duration) bool {
	if fleet := l.report().Fleet; fleet != nil {
		length = cmp.Or(time.Duration(fleet.LeaseMillis)*time.Millisecond, length)
	}
	return length > 0 && l.Silent > length
}

// Of returns the routing of a topic.
func (n *Names) Of(topic string) Routing {
	r, known := n.routings[topic]
	if known {
		return r
	}
	if n.routings == nil {
		n.routings = map[string]Routing{}
	}
	n.routings[topic] = n.inSchema(n.schema, topic)
	return n.routings[topic]
}

func (n *Names) inSchema(schema, topic string) Routing {
	recorded := n.stored.Recorded(topic)
	takes := func(r selfreport.RouteNames) bool {
		return naming.MatchTopic(r.Topic, topic) && naming.MatchTopic(cmp.Or(r.Schema, "*"), schema)
	}
	if i := slices.IndexFunc(n.live, takes); i >= 0 {
		return Routing{n.live[i].Exits, FromRelay, recorded}
	}
	if i := slices.IndexFunc(n.configured, takes); i >= 0 {
		if r := (Routing{n.configured[i].Exits, FromConfiguration, recorded}); r.coversRecord() {
			return r
		}
	}
	r := Routing{Source: FromRecord, Recorded: recorded}
	for _, name := range recorded {
		r.Exits = append(r.Exits, selfreport.Exit{Name: name, Selective: true})
	}
	if r.Exits == nil {
		r.Exits = []selfreport.Exit{{}}
	}
	return r
}

// Any reports whether a topic that matches the pattern has such a routing. An empty pattern matches all.
func (n *Names) Any(pattern string, such func(Routing) bool) bool {
	pattern = cmp.Or(pattern, "*")
	for _, r := range slices.Concat(n.live, n.configured) {
		topic := pattern
		if naming.MatchTopic(pattern, r.Topic) {
			topic = r.Topic
		}
		if such(n.inSchema(cmp.Or(n.schema, r.Schema), topic)) {
			return true
		}
	}
	return slices.ContainsFunc(n.stored, func(b Branch) bool { return naming.MatchTopic(pattern, b.Topic) && such(n.Of(b.Topic)) })
}

// Branches returns every name that a record, a pause or a route has, the former ones too.
func (n *Names) Branches() Branches {
	return slices.Concat(n.stored, BranchesIn(n.live), BranchesIn(n.configured))
}

// BranchesIn returns the present and the former branches of some routes.
func BranchesIn(routes []selfreport.RouteNames) (all Branches) {
	for _, r := range routes {
		for _, x := range r.Exits {
			for _, name := range append([]string{x.Name}, x.Formerly...) {
				if name != "" {
					all = append(all, Branch{Topic: r.Topic, Name: name})
				}
			}
		}
	}
	return all
}

// Resolve returns the exit that sends the rows of a branch, or those without one for "".
func (r Routing) Resolve(name string) (_ selfreport.Exit, ok bool) {
	for _, x := range r.Exits {
		if x.Has(name) {
			return x, true
		}
	}
	return selfreport.Exit{}, false
}

// Selects reports whether an operator who names a branch means the rows that are stored under
// another name: those of its successor, or of its predecessors.
func (r Routing) Selects(name, stored string) bool {
	x, ok := r.Resolve(name)
	return stored == name || ok && (x.Name == stored || x.Name == name && x.Has(stored))
}

// Feeds reports whether new events are known to reach a branch, or its successor.
func (r Routing) Feeds(name string) bool {
	x, ok := r.Resolve(name)
	inUse := r.Source == FromRelay || x.Name == "" || slices.ContainsFunc(r.Recorded, x.Has)
	return ok && !x.Retired && inUse && r.coversRecord()
}

// Splits reports whether the topic's new events are replaced by copies.
func (r Routing) Splits() bool {
	_, plain := r.Resolve("")
	return !plain || len(r.Recorded) > 0
}

// Uniform reports whether all exits are known to take the same events.
func (r Routing) Uniform() bool {
	return !slices.ContainsFunc(r.Exits, func(x selfreport.Exit) bool { return x.Selective })
}

func (r Routing) coversRecord() bool {
	return !slices.ContainsFunc(r.Recorded, func(name string) bool {
		_, ok := r.Resolve(name)
		return !ok
	})
}
