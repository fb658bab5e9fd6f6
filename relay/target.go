package relay

import (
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
		if r.Schema != "" && !hasSchemas {
			continue
		}
		t := cfg.Targets[r.Broker]
		if t.Handler != "" {
			t = Target{Kind: selfreport.HandlerKind + t.Handler}
		}
		all = append(all, selfreport.Route{
			Topic: r.Topic, Schema: r.Schema, Kind: CleanText(t.Kind, maxKindBytes), Path: HashKey(t.Path),
			Destination: HashKey(r.Broker + "\x00" + r.Destination),
		})
	}
	return selfreport.FirstRoutes(all)
}
