package relay

import (
	"maps"
	"slices"
)

// Routes returns a copy of the routes in the order in which they are matched, with their
// defaults filled in. Headers and destinations may contain credentials.
func (r *Relay) Routes() []Route {
	current := r.topology.Load().configured()
	routes := make([]Route, len(current))
	for i, compiled := range current {
		routes[i] = compiled.settings()
		for _, b := range compiled.branches {
			branch := Branch{Name: b.rule.name, Type: b.rule.typ, WhenHeaders: maps.Clone(b.rule.headers), Retired: b.rule.retired, Route: b.settings()}
			branch.Topic, branch.Database, branch.Schema = "", "", ""
			routes[i].Branches = append(routes[i].Branches, branch)
		}
	}
	return routes
}

// settings returns a copy of a route as it was configured, without its branches.
func (r *route) settings() Route {
	s := r.given
	s.Headers, s.Formerly, s.Branches = maps.Clone(s.Headers), slices.Clone(s.Formerly), nil
	return s
}
