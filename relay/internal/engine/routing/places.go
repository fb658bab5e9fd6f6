package routing

import (
	"cmp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/destination"
	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/relay/spec"
)

// Places are where a relay can send the events of one database.
type Places struct {
	routes    []*Route
	exits     []*Route
	places    []place.Place // of each exit
	listed    []place.Place
	confirmed string
}

func placesOf(cfg *spec.Config, o Outbox, routes []*Route) Places {
	p := Places{routes: routes, confirmed: cfg.ConfirmMove}
	for _, r := range routes {
		for _, exit := range r.exits() {
			if o.uses(r) {
				p.exits, p.places = append(p.exits, exit), append(p.places, placeOf(cfg, exit.Broker, exit.Destination))
			}
		}
	}
	for name := range cfg.Brokers {
		p.listed = append(p.listed, placeOf(cfg, name, ""))
	}
	return p
}

// Relay returns the configuration's part of a [place.Relay]. proven reports whether a route has delivered.
func (p Places) Relay(proven func(*Route) bool) place.Relay {
	relay := place.Relay{Listed: p.listed, Confirmed: p.confirmed, Identifiers: map[place.Place]place.Identifier{}}
	for i, at := range p.places {
		if !slices.Contains(relay.Routed, at) {
			relay.Routed = append(relay.Routed, at)
		}
		if broker, ok := p.exits[i].Adapter.(place.Identifier); ok && at.Hosts != "" {
			relay.Identifiers[at] = broker
		}
		if proven(p.exits[i]) {
			relay.Proven = append(relay.Proven, at)
		}
	}
	return relay
}

// Within returns the routes and branches that can take an event only to known places. A route that drops events
// or takes a URL from them is never among them, because no place would show that it is meant for this outbox.
func (p Places) Within(known func(place.Place) bool) map[*Route]bool {
	within := map[*Route]bool{}
	for i, exit := range p.exits {
		within[exit] = known(p.places[i]) && !exit.takesURLs()
	}
	for _, r := range p.routes {
		if len(r.BranchRoutes) > 0 && !r.Given.Drop {
			within[r] = !slices.ContainsFunc(r.BranchRoutes, func(b *Route) bool { return !within[b] })
		}
	}
	return within
}

func (r *Route) takesURLs() bool {
	_, webhook := r.Adapter.(destination.Hoster)
	return webhook && !r.Address.Static() || destination.ServesCustomers(r.Adapter)
}

// exits returns the route and its branches, as far as they send events.
func (r *Route) exits() []*Route {
	return slices.DeleteFunc(append([]*Route{r}, r.BranchRoutes...), func(exit *Route) bool { return !Sends(exit.Given) })
}

// placeOf prefers a broker's target to what the broker tells, and a webhook's URL in the route's destination to both.
func placeOf(cfg *spec.Config, broker, template string) place.Place {
	at := place.Of(cfg.Brokers[broker])
	if t := cfg.Targets[broker]; t.Handler != "" {
		at = place.Place{Kind: place.Handler}
	} else if t.Kind != "" {
		at = place.New(t.Kind, t.Hosts).Within(cmp.Or(t.Path, at.Space))
	}
	return at.Via(template)
}

// announcedHosts returns selfreport.Route.Hosts.
func announcedHosts(cfg *spec.Config, r *Route) map[string]string {
	byBranch := map[string]string{}
	for _, exit := range r.exits() {
		if hosts := placeOf(cfg, exit.Broker, exit.Destination).Hosts; hosts != "" {
			byBranch[exit.Rule.Name] = place.Hash(strings.Fields(hosts))
		}
	}
	if len(byBranch) == 0 {
		return nil // as it is when decoded
	}
	return byBranch
}
