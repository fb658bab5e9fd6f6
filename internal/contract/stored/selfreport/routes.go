package selfreport

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/place"
)

// Route says where a relay sends the topics that match a pattern. It has no login or option,
// because those differ among relays that reach the same place.
type Route struct {
	Topic  string `json:"topic"`
	Schema string `json:"schema,omitempty"`
	// Kind is the kind of broker, or [HandlerKind] and a name. It is empty if that is not known.
	Kind string `json:"kind,omitempty"`
	// Hosts has the [place.Hash] of each branch's hosts, or of the route's own under "", where those are known.
	Hosts map[string]string `json:"hosts,omitempty"`
	// Path is a hash of the path in the broker's URL. It counts only with a Kind.
	Path string `json:"path,omitempty"`
	// Destination is a hash of the broker's name and the route's destination, or empty if they are not known.
	Destination string `json:"to,omitempty"`
}

const (
	// HandlerKind begins the kind of a function in the application that runs the relay.
	HandlerKind = "handler "
	// Yields is listed as unreachable by a relay that stands by: see [Standby]. So older
	// releases leave it no lanes either.
	Yields = "!target"
	// noCommonHost ends the description of a conflict about hosts.
	noCommonHost = "(no host and port in common)"
	// routeBytes bounds the JSON of the routes. A report that is shortened keeps them.
	routeBytes = 8 << 10
)

// FirstRoutes returns as many of the routes as an announcement can hold.
func FirstRoutes(routes []Route) []Route { return fitting(routes, routeBytes) }

// Conflict is a topic that two relays send to different places. Each event reaches only one of them.
type Conflict struct {
	// Topic and Schema have an asterisk where any text can stand.
	Topic, Schema string
	// Kinds are those of the two relays' routes.
	Kinds [2]string
	// Hosts says that the routes, or two branches of one name, share no host.
	Hosts bool
	// Branches says that the relays differ in [Branches]. The other fields are then empty.
	Branches bool
}

// Exclusive reports whether the places are certain to differ, so that the relays must not share
// the lanes. Two paths or destinations of one kind may be two names for the same place.
func (c Conflict) Exclusive() bool {
	a, b := c.Kinds[0], c.Kinds[1]
	// A relay that does not tell its kind is not run by a library, so it has no handler.
	return c.Branches || c.Hosts || a != b && (a != "" && b != "" || strings.HasPrefix(a+b, HandlerKind))
}

// String describes the conflict, as the object of "two relays send".
func (c Conflict) String() string {
	if c.Branches {
		return "events by routes that differ in their branches or in what they drop"
	}
	topic := fmt.Sprintf("topic %q", c.Topic)
	if c.Schema != "*" {
		topic += fmt.Sprintf(" of schema %q", c.Schema)
	}
	if !c.Exclusive() {
		return topic + " to different places (another broker name, URL path or destination)"
	}
	if c.Hosts && c.Kinds[0] == c.Kinds[1] {
		return topic + " to different places " + noCommonHost
	}
	const untold = "a broker that is not announced"
	return fmt.Sprintf("%s to different places (%s, and %s)", topic, cmp.Or(c.Kinds[0], untold), cmp.Or(c.Kinds[1], untold))
}

// Compare finds a conflict between the routes of two relays, an exclusive one if there is any. A
// topic for which one of them has no route is no conflict.
func Compare(a, b []Route) (c Conflict, found bool) {
	if reflect.DeepEqual(a, b) {
		return c, false
	}
	for i, x := range a {
		for j, y := range b {
			next := Conflict{Kinds: [2]string{x.Kind, y.Kind}, Hosts: x.hasOtherHosts(y)}
			if !next.Exclusive() && (found || !x.leadsElsewhere(y)) {
				continue
			}
			next.Topic, next.Schema = overlap(x.Topic, y.Topic), overlap(cmp.Or(x.Schema, "*"), cmp.Or(y.Schema, "*"))
			takes := func(r Route) bool {
				return naming.MatchTopic(r.Topic, next.Topic) && naming.MatchTopic(cmp.Or(r.Schema, "*"), next.Schema)
			}
			if next.Topic == "" || !takes(x) || !takes(y) || slices.ContainsFunc(a[:i], takes) || slices.ContainsFunc(b[:j], takes) {
				continue
			}
			if c, found = next, true; c.Exclusive() {
				return c, true
			}
		}
	}
	return c, found
}

func (r Route) hasOtherHosts(o Route) bool {
	for branch, hosts := range r.Hosts {
		if theirs := o.Hosts[branch]; theirs != "" && !place.Share(hosts, theirs) {
			return true
		}
	}
	return false
}

// leadsElsewhere compares what is known of both routes, apart from their kinds.
func (r Route) leadsElsewhere(o Route) bool {
	return r.Kind != "" && o.Kind != "" && r.Path != o.Path || r.Destination != "" && o.Destination != "" && r.Destination != o.Destination
}

// overlap returns a name that both patterns match, if there is one. It keeps their asterisks,
// which only a more general pattern matches in turn.
func overlap(p, q string) string {
	pOpen, qOpen := strings.Contains(p, "*"), strings.Contains(q, "*")
	switch {
	case p == q || !pOpen && qOpen:
		return p
	case pOpen && !qOpen:
		return q
	case !pOpen:
		return ""
	}
	longer := func(a, b string) string {
		if len(a) < len(b) {
			return b
		}
		return a
	}
	a, b := strings.Split(p, "*"), strings.Split(q, "*")
	m, n := len(a)-1, len(b)-1
	return strings.Join(slices.Concat([]string{longer(a[0], b[0])}, a[1:m], b[1:n], []string{longer(a[m], b[n])}), "*")
}
