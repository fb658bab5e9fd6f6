package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// # Routes with branches
//
// A compiled route holds a compiled route for each name under which it takes copies. A name in
// Formerly gets one too, which is like a retired branch with its successor's settings. A list of
// compiled routes has three parts, so that it names every broker that may be sent to:
//
//	the configured routes ── those of earlier configurations (outgoing.go) ── the branches of both

// sink stands in for the broker of a route that sends nothing. Batches keep their order and their
// limits as for any destination, and the publisher hands them to no adapter.
type sink string

const (
	splits sink = "split" // the events are replaced by copies (splitting.go)
	drops  sink = "drop"
)

func (sink) Publish(_ context.Context, events []Event) []error { return make([]error, len(events)) }
func (sink) Close(context.Context) error                       { return nil }

// Destination keeps the two sinks apart.
func (s sink) Destination(Event) string { return string(s) }

// sink returns "" for a batch that goes to a broker.
func (b *batch) sink() sink {
	s, _ := b.outlet.broker.(sink)
	return s
}

func (it *item) isDropped() bool { return it.queue.topic.route.broker == drops }

// asSink returns the settings that apply to a route which sends nothing, and its sink. The others
// are only defaults for its branches.
func (r Route) asSink() (Route, sink) {
	own := Route{
		Topic: r.Topic, Database: r.Database, Schema: r.Schema, Format: "raw",
		OnFailure: r.OnFailure, MaxAttempts: r.MaxAttempts, Retry: r.Retry, Drop: r.Drop,
	}
	if len(r.Branches) > 0 {
		return own, splits
	}
	return own, drops
}

// branchRule says which events a branch takes. It is zero in any other route.
type branchRule struct {
	name    string
	owner   string // the branch whose pause holds these copies too: itself, or its successor
	typ     string
	headers map[string]string
	retired bool
}

func (b *branchRule) takes(row *Row) bool {
	if b.retired || b.typ != "" && !MatchTopic(b.typ, row.Type) {
		return false
	}
	for name, pattern := range b.headers {
		if value, ok := row.Headers[name]; !ok || !MatchTopic(pattern, value) {
			return false
		}
	}
	return true
}

// fork is a route's branches.
type fork struct {
	branches []*route          // as configured
	takers   map[string]*route // by the name of the copies, former ones included
	names    []string          // of branches, in ascending order
	former   []string          // the names that they take over
	record   string            // the names as the topic's record has them
	longest  int               // the length of the longest of them
}

// attach compiles the branches of a route. reuse returns an equal route that is in use, or its argument.
func (r *route) attach(brokers map[string]Broker, reuse func(*route) *route) error {
	takers := map[string]*route{}
	add := func(settings Route, rule branchRule) error {
		compiled, err := compileRoute(settings, brokers[settings.Broker])
		if err == nil {
			compiled.limit(rule)
			takers[rule.name] = reuse(compiled)
		}
		return err
	}
	var errs []error
	for _, former := range r.given.Formerly {
		errs = append(errs, add(r.given, branchRule{name: former, owner: former, retired: true}))
	}
	var branches []*route
	var names, formers []string
	longest := 0
	for _, b := range r.given.Branches {
		rule := branchRule{name: b.Name, owner: b.Name, typ: b.Type, headers: b.WhenHeaders, retired: b.Retired}
		errs = append(errs, add(b.within(r.given), rule))
		for _, former := range b.Formerly {
			errs = append(errs, add(b.within(r.given), branchRule{name: former, owner: b.Name, retired: true}))
		}
		formers = append(formers, b.Formerly...)
		branches, names, longest = append(branches, takers[b.Name]), append(names, b.Name), max(longest, len(b.Name))
	}
	slices.Sort(names)
	r.fork = fork{branches: branches, takers: takers, names: names, former: formers, record: BranchRecord("", names).Reason, longest: longest}
	return errors.Join(errs...)
}

func (r *route) limit(rule branchRule) { r.rule = rule }

// isBranch reports whether the route is for copies.
func (r *route) isBranch() bool { return r.rule.name != "" }

// isConfigured reports whether the route is one of [Config].Routes.
func (r *route) isConfigured() bool { return !r.isBranch() && r.age == 0 }

// withBranches appends the branches of some routes to them.
func withBranches(routes []*route) []*route {
	all, listed := slices.Clone(routes), map[*route]bool{nil: true}
	for _, r := range routes {
		for _, name := range slices.Sorted(maps.Keys(r.takers)) {
			if b := r.takers[name]; !listed[b] {
				all, listed[b] = append(all, b), true
			}
		}
	}
	return all
}

// matchRoute returns the route of a topic, or nil. A copy goes by the route that its topic has, if
// that knows its branch, and otherwise by the route that its topic had before a reload.
func matchRoute(routes []*route, database string, t *topic) *route {
	passed := -1 // the age of the last configuration whose route does not know the branch
	for _, r := range routes {
		switch {
		case r.isBranch() || r.age > 0 && t.branch == "":
			return nil
		case r.age == passed || !r.matches(database, t):
			continue
		case t.branch == "":
			return r
		}
		if b, known := r.takers[t.branch]; known {
			return b
		}
		passed = r.age
	}
	return nil
}

const topicLengthRule = "a topic and the name of a branch may have 253 bytes together"

// shortestMatch returns the shortest topic that a pattern matches.
func shortestMatch(pattern string) string { return strings.ReplaceAll(pattern, "*", "") }

// fits reports whether a store can hold the copies of a topic that has a route.
func (t *topic) fits() bool {
	return t.route.longest == 0 || len(t.written)+len(copyMark)+t.route.longest <= maxTopicBytes
}

var (
	errUntaken = Permanent(Hint(errors.New("no branch takes the event"),
		`add a branch for it, or "drop: true" to its route, and then retry the event`))
	errLongTopic = Permanent(Hint(fmt.Errorf("the topic is too long for its branches: %s", topicLengthRule),
		"shorten the names of the branches, or give the topic a route without branches, and then retry the event"))
)

// branchesOf returns the branches that get a copy of a row. An event without any is to be dropped.
func (t *topic) branchesOf(row *Row) (names []string, err error) {
	if !t.fits() {
		return nil, errLongTopic
	}
	for _, b := range t.route.branches {
		if b.rule.takes(row) {
			names = append(names, b.rule.name)
		}
	}
	if len(names) == 0 && !t.route.Drop {
		return nil, errUntaken
	}
	return names, nil
}

// beforeMerge returns the record to write before the route's own, or nil. A recorded branch may
// take over from another. The store waits for that one's copies only if the record gains a name, so
// the successor must leave the record first.
func (f *fork) beforeMerge(recorded []string) []string {
	rest := slices.Clone(recorded)
	for _, name := range recorded {
		if b := f.takers[name]; b != nil && b.rule.owner != name {
			rest = slices.DeleteFunc(rest, func(other string) bool { return other == b.rule.owner })
		}
	}
	if len(rest) == len(recorded) {
		return nil
	}
	return rest
}
