package relay

import (
	"fmt"
	"slices"

	"github.com/postrider/postrider/internal/selfreport"
)

// Target is what the relays of an outbox compare of their brokers. If two relays send a topic to
// different targets, each event reaches only one of them. Both report that, and if the kinds or
// handlers differ, the one that came later stands by.
type Target struct {
	// Kind is the plain scheme of the broker's URL, such as "kafka", "nats", "amqp", "http" or "file".
	Kind string
	// Path is the path of that URL, without slashes at its ends. Only its hash is stored.
	Path string
	// Handler replaces Kind and Path for a function of the application that runs the relay. It is
	// a name that all replicas of the application share, and no other application has.
	Handler string
}

// maxKindBytes leaves room for the routes in an announcement.
const maxKindBytes = 200

// announcedRoutes returns the routes of one database as the other relays see them.
func announcedRoutes(cfg *Config, database string, routes []*route) (all []selfreport.Route) {
	hasSchemas := slices.ContainsFunc(cfg.Databases, func(d Database) bool {
		_, many := d.Store.(MultiSchema)
		return many && d.Name == database
	})
	for _, r := range routes {
		if !r.isConfigured() || r.Schema != "" && !hasSchemas {
			continue
		}
		place := placeOf(cfg, r)
		place.Topic, place.Schema = r.Topic, r.Schema
		all = append(all, place)
	}
	return selfreport.FirstRoutes(all)
}

// placeOf returns where a route sends. One with branches or drop has no single kind, and its
// destination stands for all its branches. A difference is then only reported, because the topic's
// record keeps relays with other branches from sharing its events.
func placeOf(cfg *Config, r *route) selfreport.Route {
	if !r.given.sends() {
		places := map[string]selfreport.Route{}
		for _, b := range r.branches {
			places[b.rule.name] = placeOf(cfg, b)
		}
		return selfreport.Route{Destination: HashKey(fmt.Sprint(r.given.Drop, places))} // a map prints in order
	}
	t := cfg.Targets[r.Broker]
	if t.Handler != "" {
		t = Target{Kind: selfreport.HandlerKind + t.Handler}
	}
	return selfreport.Route{Kind: CleanText(t.Kind, maxKindBytes), Path: HashKey(t.Path), Destination: HashKey(r.Broker + "\x00" + r.Destination)}
}
