package relay

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/postrider/postrider/internal/stored/selfreport"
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
// destination stands for all its branches.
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

// announcedBranches covers the routes up to the last that splits or drops, because earlier ones can
// take its topics. The text under Digest is that of the fifth release.
func announcedBranches(cfg *Config, routes []*route) selfreport.Branches {
	all, names, rules := selfreport.Branches{Rules: "plain"}, sha256.New(), sha256.New()
	for _, r := range routes {
		if !r.isConfigured() {
			break
		}
		fmt.Fprintf(names, "%q %q %q\n", r.Schema, r.Topic, r.record)
		fmt.Fprintf(rules, "%q %q %t\n", r.Schema, r.Topic, r.Drop)
		for _, name := range r.names {
			b := r.takers[name]
			fmt.Fprintf(rules, "%q %q %q %t %t %q\n", name, b.rule.typ, b.rule.headers, b.rule.retired, b.Drop, placeOf(cfg, b).Kind)
		}
		if r.record != "" {
			all.Digest = hex.EncodeToString(names.Sum(nil)[:8])
		}
		if !r.given.sends() {
			all.Rules = hex.EncodeToString(rules.Sum(nil)[:8])
		}
	}
	return all
}
