package admin

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/relay"
)

// The states of a broker or a route, as this relay knows them.
const (
	stateUp        = "up"        // the broker has answered, and no destination is down
	stateUnchecked = "unchecked" // the broker has not been checked, and no destination is down
	stateDegraded  = "degraded"  // some destinations are down
	stateDown      = "down"
	stateUnknown   = "unknown" // nothing is sent or counted, because a database is unavailable
	stateDrops     = "drops"   // the route sends nothing
)

// brokerView is one broker on the page.
type brokerView struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	State   string `json:"state"`
	Cause   string `json:"cause,omitempty"`
	Hint    string `json:"hint,omitempty"`
	// Down lists the destinations whose circuit is open.
	Down []downDestination `json:"down"`
}

type downDestination struct {
	Database string    `json:"database"`
	Name     string    `json:"name"`
	Host     string    `json:"host,omitempty"`
	Branch   string    `json:"branch,omitempty"`
	Since    time.Time `json:"since"`
	Cause    string    `json:"cause"`
	// Configured is the route's destination, if Name is only a hash of it.
	Configured string `json:"configured,omitempty"`
}

// routeView is one route, or one of its branches, on the page. It leaves out the headers, which may hold a token.
type routeView struct {
	Topic    string `json:"topic"`
	Database string `json:"database,omitempty"`
	Schema   string `json:"schema,omitempty"`
	Branch   string `json:"branch,omitempty"`
	// Type and Retired are those of a branch.
	Type        string    `json:"type,omitempty"`
	Retired     bool      `json:"retired,omitempty"`
	Broker      string    `json:"broker"`
	Destination string    `json:"destination"`
	Format      string    `json:"format"`
	OnFailure   string    `json:"on_failure,omitempty"`
	MaxAttempts int       `json:"max_attempts,omitempty"`
	Retry       retryView `json:"retry"`
	// ExpireAfterSeconds is 0 if events never expire.
	ExpireAfterSeconds float64 `json:"expire_after_seconds,omitempty"`
	State              string  `json:"state"`
	// Topics are the first of the topics for which this is the first matching route.
	Topics     []string `json:"topics"`
	MoreTopics int      `json:"more_topics,omitempty"`
	// Delivered and Dropped count what this relay has done since it started.
	Delivered int64 `json:"delivered_events"`
	Dropped   int64 `json:"dropped_events"`
	// Pending is nil if it is unknown. Estimated says that counting stopped at its limit.
	Pending   *int64 `json:"pending_events"`
	Estimated bool   `json:"estimated,omitempty"`
}

// retryView is the schedule on which a route's rejected events are tried again.
type retryView struct {
	FirstSeconds   float64 `json:"first_seconds"`
	Factor         float64 `json:"factor"`
	LongestSeconds float64 `json:"longest_seconds"`
}

// retryViewOf fills in the defaults that [relay.Retry] documents.
func retryViewOf(r relay.Retry) retryView {
	longest := cmp.Or(r.Longest, max(time.Minute, r.First))
	return retryView{cmp.Or(r.First, min(time.Second, longest)).Seconds(), cmp.Or(r.Factor, 2), longest.Seconds()}
}

// listedPerRow bounds the topics of a route and the destinations of a broker in an answer.
const listedPerRow = 10

// routing answers with the routes and brokers. It shares the queries of the overview.
func (s *Server) routing(ctx context.Context, _ request) (any, error) {
	routes := s.relayRoutes()
	exits := exitsOf(routes)
	var sending []relay.Route
	for _, x := range exits {
		if !x.Drop {
			sending = append(sending, x.Route)
		}
	}
	databases := s.monitor.overview(ctx).Databases
	brokers := s.brokerViews(sending, databases)
	views := make([]routeView, len(exits))
	for i, x := range exits {
		v := routeView{Topic: x.Topic, Database: x.Database, Schema: x.Schema, Branch: x.Name, Type: x.Type, Retired: x.Retired, State: stateDrops, Pending: new(int64)}
		if !x.Drop {
			v.Broker, v.Destination, v.Format, v.OnFailure, v.MaxAttempts = x.Broker, publicDestination(x.Destination), x.Format, x.OnFailure, x.MaxAttempts
			v.Retry, v.ExpireAfterSeconds = retryViewOf(x.Retry), x.ExpireAfter.Seconds()
			v.State = routeState(x, sending, brokers[x.Broker], databases)
		}
		views[i] = v
	}
	unrouted := s.assignTopics(routes, exits, views, databases)
	for _, b := range brokers {
		b.markDown(views)
	}
	unknown := markUnknown(views, brokers, databases)
	byName := slices.SortedFunc(maps.Values(brokers), func(a, b *brokerView) int { return cmp.Compare(a.Name, b.Name) })
	return object{"routes": views, "brokers": list(byName), "unrouted_topics": unrouted, "unknown_databases": unknown}, nil
}

// markUnknown takes the good news out of the routes and brokers of databases that are not known,
// and returns the names of those.
func markUnknown(routes []routeView, brokers map[string]*brokerView, databases []*database) []string {
	unknown := []string{}
	doubt := func(state *string) {
		if *state == stateUp || *state == stateUnchecked {
			*state = stateUnknown
		}
	}
	for _, d := range databases {
		for i := range routes {
			switch r := &routes[i]; {
			case r.Database != "" && r.Database != d.Name:
			case d.known():
				r.Estimated = r.Estimated || d.Estimated
			default:
				r.Pending = nil
				doubt(&r.State)
			}
		}
		if !d.known() {
			unknown = append(unknown, d.Name)
		}
	}
	if len(unknown) == len(databases) { // only a publish would tell
		for _, b := range brokers {
			doubt(&b.State)
		}
	}
	return unknown
}

func (s *Server) relayRoutes() []relay.Route {
	if r, ok := s.relay.(interface{ Routes() []relay.Route }); ok {
		return r.Routes()
	}
	return nil
}

// configuredNames returns the names of the routes that may take events of a database.
func (s *Server) configuredNames(database string) (all []selfreport.RouteNames) {
	for _, r := range s.relayRoutes() {
		if cmp.Or(r.Database, database) != database {
			continue
		}
		names := selfreport.RouteNames{Topic: r.Topic, Schema: r.Schema}
		for _, b := range r.Branches {
			names.Exits = append(names.Exits, selfreport.Exit{Name: b.Name, Formerly: b.Formerly})
		}
		if names.Exits == nil {
			names.Exits = []selfreport.Exit{{Formerly: r.Formerly}}
		}
		all = append(all, names)
	}
	return all
}

// exit is a way by which events leave: a branch, or a route that sends or drops events itself.
type exit struct {
	relay.Branch
	route int // the index of the route
}

func exitsOf(routes []relay.Route) (all []exit) {
	for i, r := range routes {
		for _, b := range r.Branches {
			b.Topic, b.Database, b.Schema = r.Topic, r.Database, r.Schema
			all = append(all, exit{b, i})
		}
		if len(r.Branches) == 0 || r.Drop {
			all = append(all, exit{relay.Branch{Route: r}, i})
		}
	}
	return all
}

func (s *Server) brokerViews(routes []relay.Route, databases []*database) map[string]*brokerView {
	brokers, urls := map[string]*brokerView{}, s.inventory.Load().brokerURLs
	named := func(name string) *brokerView {
		if brokers[name] == nil {
			brokers[name] = &brokerView{Name: name, Address: publicAddress(urls[name]), State: stateUnchecked, Down: []downDestination{}}
		}
		return brokers[name]
	}
	for name := range urls {
		named(name)
	}
	for _, r := range routes {
		named(r.Broker)
	}
	for _, contact := range s.relay.Brokers() {
		if b := named(contact.Name); contact.Error != "" {
			b.State, b.Cause, b.Hint = stateDown, contact.Error, contact.Hint
		} else if contact.Reached {
			b.State = stateUp
		}
	}
	for _, d := range databases {
		for _, dest := range d.live.Destinations {
			b := named(dest.Broker)
			if dest.Name == "" {
				b.State, b.Cause = stateDown, dest.Cause
				continue
			}
			if b.State != stateDown {
				b.State = stateDegraded
			}
			b.Down = append(b.Down, downDestination{d.Name, publicDestination(dest.Name), d.HostOf(dest.Name), dest.Branch, dest.Since, dest.Cause, dest.Configured})
		}
	}
	for _, b := range brokers {
		slices.SortFunc(b.Down, func(x, y downDestination) int { return cmp.Or(x.Since.Compare(y.Since), cmp.Compare(x.Name, y.Name)) })
		b.Down = b.Down[:min(len(b.Down), listedPerRow)]
	}
	return brokers
}

var placeholder = regexp.MustCompile(`\{[^}]*\}`)

// destinationPattern matches the names that the route's template can produce.
func destinationPattern(r relay.Route) string {
	return placeholder.ReplaceAllString(strings.ReplaceAll(r.Destination, "{topic}", r.Topic), "*")
}

// routeState derives a route's state from the destinations of its broker that are down.
// A name may be hashed, or be the broker's own name for a group of destinations. A name
// that matches no template therefore counts against every route of the broker.
func routeState(x exit, routes []relay.Route, b *brokerView, databases []*database) string {
	r := x.Route
	if b.State != stateDegraded {
		return b.State
	}
	state := stateUp
	for _, d := range databases {
		for _, dest := range d.live.Destinations {
			serves := func(r relay.Route) bool { return r.Broker == dest.Broker && (r.Database == "" || r.Database == d.Name) }
			produces := func(r relay.Route) bool { return serves(r) && naming.MatchTopic(destinationPattern(r), dest.Name) }
			switch {
			case !serves(r), dest.Branch != "" && dest.Branch != x.Name:
			case destinationPattern(r) == dest.Name:
				return stateDown
			case produces(r), perEvent.MatchString(r.Destination), !slices.ContainsFunc(routes, produces):
				state = stateDegraded
			}
		}
	}
	return state
}

// markDown recognizes a complete outage of a broker that has one destination for each
// topic. A route is down if all its known topics are, and the broker if all its used routes are.
func (b *brokerView) markDown(routes []routeView) {
	if b.State != stateDegraded {
		return
	}
	works := func(topic string) bool {
		return !slices.ContainsFunc(b.Down, func(d downDestination) bool { return d.Name == topic })
	}
	someDown, someWork := false, false
	for i := range routes {
		r := &routes[i]
		if r.Broker != b.Name {
			continue
		}
		if len(r.Topics) > 0 && r.MoreTopics == 0 && !slices.ContainsFunc(r.Topics, works) {
			r.State = stateDown
		}
		someDown = someDown || r.State == stateDown
		someWork = someWork || r.State != stateDown && len(r.Topics) > 0
	}
	if someDown && !someWork {
		b.State = stateDown
	}
}

// perEvent finds the placeholders that vary within a topic. The relay hashes such names.
var perEvent = regexp.MustCompile(`\{(key|type|header\.)`)

// assignTopics adds each known topic to its route, and returns the topics that have none.
func (s *Server) assignTopics(routes []relay.Route, exits []exit, views []routeView, databases []*database) []string {
	unrouted := []string{}
	for _, d := range databases {
		unrouted = append(unrouted, d.live.NoRoute...)
		add := func(name, branch string, delivered, dropped, pending int64) {
			schema, topic := "", name
			if o := s.inventory.Load().outbox(d.Name); o != nil && o.Hub != "" {
				schema, topic = naming.SplitTopic(name)
			}
			route := slices.IndexFunc(routes, func(r relay.Route) bool {
				return (r.Database == "" || r.Database == d.Name) && naming.MatchTopic(r.Topic, topic) &&
					(r.Schema == "" || schema != "" && naming.MatchTopic(r.Schema, schema))
			})
			i := slices.IndexFunc(exits, func(x exit) bool {
				return x.route == route && (x.Name == branch || slices.Contains(x.Formerly, branch))
			})
			if i >= 0 {
				views[i].Topics = append(views[i].Topics, name)
				views[i].Delivered += delivered
				views[i].Dropped += dropped
				*views[i].Pending += pending
			}
		}
		for _, c := range d.live.Delivered {
			add(c.Topic, c.Branch, c.Count, 0, 0)
		}
		for _, c := range d.live.Dropped {
			add(c.Topic, c.Branch, 0, c.Count, 0)
		}
		for _, t := range d.Topics {
			add(t.Topic, t.Branch, 0, 0, t.PendingEvents)
		}
	}
	for i := range views {
		topics := slices.Compact(slices.Sorted(slices.Values(views[i].Topics)))
		views[i].Topics, views[i].MoreTopics = list(topics[:min(len(topics), listedPerRow)]), max(len(topics)-listedPerRow, 0)
	}
	slices.Sort(unrouted)
	return slices.Compact(unrouted)
}
