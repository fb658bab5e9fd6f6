package relay

import (
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/stored/selfreport"
)

// This file has what a relay tells operators about its names (internal/operate/names.go).

// announcedNames returns the names of the routes in use.
func (r *router) announcedNames() (all []selfreport.RouteNames) {
	_, hasSchemas := r.db.Store.(MultiSchema)
	for _, rt := range r.routes {
		if !rt.isConfigured() || rt.Schema != "" && !hasSchemas {
			continue
		}
		names := selfreport.RouteNames{Topic: rt.Topic, Schema: rt.Schema}
		for _, b := range rt.given.Branches {
			selective := b.Type != "" || len(b.WhenHeaders) > 0
			names.Exits = append(names.Exits, selfreport.Exit{Name: b.Name, Formerly: b.Formerly, Retired: b.Retired, Selective: selective})
		}
		if names.Exits == nil {
			names.Exits = []selfreport.Exit{{Formerly: rt.given.Formerly}}
		}
		all = append(all, names)
	}
	return selfreport.FirstNames(all)
}

// hasDestination reports whether a pause of that name holds a destination that the relay has met,
// or that a route is certain to have. For a pattern, it tries the topic of the same name.
func (r *router) hasDestination(name string) bool {
	named := func(d *destination) bool { return d.brokerName != "" && (d.name == name || d.fullName() == name) }
	for _, d := range r.destinations {
		if named(d) {
			return true
		}
	}
	return slices.ContainsFunc(r.routes, func(rt *route) bool {
		written := strings.TrimPrefix(name, rt.Broker+"/")
		if !MatchTopic(rt.Topic, written) || strings.Trim(rt.Topic, "*") == "" { // a route for all topics matches every typo
			written = rt.Topic
		}
		t := &topic{name: written, base: written, written: written, route: rt}
		return named(&destination{name: t.destinationName(r.db.Name, &Row{}), brokerName: rt.Broker})
	})
}

// destinationName returns the broker's name for the destination of a row.
func (t *topic) destinationName(database string, row *Row) string {
	broker, ok := t.route.broker.(Destinationer)
	if !ok {
		return ""
	}
	src := t.route.source(database, t, row)
	// An address that cannot be made fails the event when it is sent.
	address, _ := t.route.address.Expand(&src, t.route.escaper)
	return broker.Destination(Event{Destination: address, Topic: t.written, Key: row.Key.Key})
}
