package relay

import (
	"cmp"
	"fmt"
	"regexp"
)

// This file has the defaults and the checks of [Branch], [Route].Drop and [Route].Formerly.

var branchName = regexp.MustCompile(`^[A-Za-z0-9_-]{1,64}$`)

// maxTopicBytes bounds the topics in every store, those of copies included.
const maxTopicBytes = 255

// sends reports whether the route itself hands events to a broker.
func (r Route) sends() bool { return len(r.Branches) == 0 && !r.Drop }

// branchesWithDefaults returns the route's branches with the settings that they take from it.
func (r Route) branchesWithDefaults() (branches []Branch) {
	for _, b := range r.Branches {
		b.Broker, b.Destination = cmp.Or(b.Broker, r.Broker), cmp.Or(b.Destination, r.Destination)
		b.Format, b.Source = cmp.Or(b.Format, r.Format), cmp.Or(b.Source, r.Source)
		b.OnFailure, b.MaxAttempts = cmp.Or(b.OnFailure, r.OnFailure), cmp.Or(b.MaxAttempts, r.MaxAttempts)
		b.Retry, b.ExpireAfter, b.Resolve = cmp.Or(b.Retry, r.Retry), cmp.Or(b.ExpireAfter, r.ExpireAfter), cmp.Or(b.Resolve, r.Resolve)
		if b.Headers == nil {
			b.Headers = r.Headers
		}
		if b.Serializer == nil {
			b.Serializer = r.Serializer
		}
		if b.sends() {
			b.Broker = cmp.Or(b.Broker, "default")
		}
		branches = append(branches, b)
	}
	return branches
}

// within returns a branch's settings as a route for the topics of the enclosing one.
func (b Branch) within(r Route) Route {
	b.Topic, b.Database, b.Schema, b.Branches = r.Topic, r.Database, r.Schema, nil
	return b.Route
}

// validateBranches checks a route's branches, and the names under which it takes copies.
func (c Config) validateBranches(bad func(path, format string, args ...any), path string, r Route) {
	used := map[string]bool{}
	name := func(path, name string) {
		switch {
		case !branchName.MatchString(name):
			bad(path, "%q is not a name of 1 to 64 letters, digits, hyphens and underscores", name)
		case used[name]:
			bad(path, "%q is used twice in the route, as a name or under formerly", name)
		}
		used[name] = true
	}
	if len(r.Branches) == 0 {
		for _, former := range r.Formerly {
			name(path+".formerly", former)
		}
		return
	}
	if len(r.Formerly) > 0 {
		bad(path+".formerly", "a route with branches sends nothing itself (set it on the branch that takes over)")
	}
	for i, b := range r.Branches {
		path := fmt.Sprintf("%s.branches[%d]", path, i)
		name(path+".name", b.Name)
		for _, former := range b.Formerly {
			name(path+".formerly", former)
		}
		if b.Topic != "" || b.Database != "" || b.Schema != "" {
			bad(path, "a branch has the topic, database and schema of its route (limit it with type or when_headers)")
		}
		if len(b.Branches) > 0 {
			bad(path+".branches", "a branch cannot have branches (list them all in the route)")
		}
		if _, unnamed := b.WhenHeaders[""]; unnamed {
			bad(path+".when_headers", "a header's name is empty")
		}
		if over := len(CopyTopic(shortestMatch(r.Topic), b.Name)) - maxTopicBytes; over > 0 {
			bad(path+".name", "%s too long: %s", plural(over, "byte", "bytes"), topicLengthRule)
		}
		c.validateRoute(bad, path, b.within(r))
	}
	c.validateSplitters(bad, path+".branches", r)
}

// validateSplitters refuses branches for the databases of a route that cannot have them.
func (c Config) validateSplitters(bad func(path, format string, args ...any), path string, r Route) {
	for _, d := range c.Databases {
		_, splits := d.Store.(Splitter)
		_, schemas := d.Store.(MultiSchema)
		switch {
		case d.Store == nil || r.Database != "" && r.Database != d.Name || r.Schema != "" && !schemas:
		case !splits:
			bad(path, `the store of database %q cannot copy events (for an adopted table, use "postrider capture", `+
				"whose events are in Postrider's own outbox; or limit the route with database)", d.Name)
		case d.Claim == ClaimCompeting:
			bad(path, "database %q has competing claims, which cannot copy events (use claim: lanes, or limit the route with database)", d.Name)
		}
	}
}
