package config

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// completeRoutes fills in what may be left out: without routes, everything goes
// to the only broker, or to the one named default.
func (c *Config) completeRoutes(problems *Problems) {
	if len(c.Brokers) == 0 {
		if len(c.Routes) > 0 {
			problems.add("brokers", "missing: there are routes")
		}
		return
	}
	fallback := "" // none if there are several and none is named default
	if len(c.Brokers) == 1 || slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.Name == "default" }) {
		fallback = "default"
		if len(c.Brokers) == 1 {
			fallback = c.Brokers[0].Name
		}
	}
	if len(c.Routes) == 0 {
		if fallback == "" {
			problems.add("routes", "missing: there are %d brokers and none is named default", len(c.Brokers))
			return
		}
		c.Routes = []Route{defaults[Route]()}
	}
	for i := range c.Routes {
		r := &c.Routes[i]
		r.Retry.complete()
		if r.Broker == "" {
			r.Broker = fallback
			if fallback == "" {
				problems.add(index("routes", i)+".broker", "missing: there are %d brokers and none is named default", len(c.Brokers))
			}
		}
	}
}

func (c *Config) checkRoutes(problems *Problems) {
	for i, r := range c.Routes {
		path := index("routes", i)
		if r.Topic == "" {
			problems.add(path+".topic", "empty")
		}
		known := slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.Name == r.Broker })
		if r.Broker != "" && !known && len(c.Brokers) > 0 {
			problems.add(path+".broker", "no broker is named %q", r.Broker)
		}
		named := slices.ContainsFunc(c.Databases, func(d Database) bool { return d.Name == r.Database })
		if r.Database != "" && !named {
			problems.add(path+".database", "no database is named %q", r.Database)
		}
		checkTemplate(r.Destination, path+".destination", problems)
		r.Retry.check(path+".retry", problems)
		for name := range r.Headers {
			if name == "" {
				problems.add(path+".headers", "a header without a name")
			}
		}
	}
}

// complete fills in the waits as [relay.Retry] does, so that "config print" shows what applies.
func (r *Retry) complete() {
	r.Longest = cmp.Or(r.Longest, max(Duration(time.Minute), r.First))
	r.First = cmp.Or(r.First, min(Duration(time.Second), r.Longest))
}

func (r Retry) check(path string, problems *Problems) {
	const week = Duration(7 * 24 * time.Hour)
	switch {
	case r.First > week:
		problems.add(path+".first", "%v is longer than 7 days", r.First)
	case r.Longest > week:
		problems.add(path+".longest", "%v is longer than 7 days", r.Longest)
	case r.First > r.Longest:
		problems.add(path+".first", "%v is longer than retry.longest (%v)", r.First, r.Longest)
	}
	if r.Factor < 1 || math.IsNaN(r.Factor) || math.IsInf(r.Factor, 0) {
		problems.add(path+".factor", "%v is not a number from 1 up", r.Factor)
	}
}

// checkTemplate says what is wrong with a destination that package wire refuses,
// all of it at once and without quoting the constant text, which may hold a token.
func checkTemplate(template, path string, problems *Problems) {
	if _, err := wire.ParseTemplate(template); template == "" || err == nil {
		return
	}
	wrong := false
	for rest := template; ; {
		_, after, found := strings.Cut(rest, "{")
		if !found {
			if !wrong {
				problems.add(path, "} without {")
			}
			return
		}
		token, tail, closed := strings.Cut(after, "}")
		if !closed {
			problems.add(path, "{ without }")
			return
		}
		header, isHeader := strings.CutPrefix(token, "header.")
		switch {
		case isHeader && header != "":
		case slices.Contains([]string{"topic", "key", "type", "database", "schema"}, token):
		default:
			wrong = true
			problems.add(path, "unknown token {%s} (there are {topic}, {key}, {type}, {database}, {schema} and {header.NAME})", printable(token))
		}
		rest = tail
	}
}

// Takes reports whether the route takes the events of a topic in a database, which
// may be one schema of a pattern.
func (r Route) Takes(topic string, d Database) bool {
	return (r.Database == "" || r.Database == d.Name) && relay.MatchTopic(r.Topic, topic) &&
		(r.Schema == "" || d.Hub != "" && relay.MatchTopic(r.Schema, d.Schema))
}
