package state

import (
	"maps"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/naming"
	"github.com/postrider/postrider/wire"
)

// routeMatches reports whether the route is for events of this topic.
func routeMatches(r *routing.Route, database string, t *Topic) bool {
	return (r.Database == "" || r.Database == database) && naming.MatchTopic(r.Topic, t.Written) &&
		(r.Schema == "" || t.Schema != "" && naming.MatchTopic(r.Schema, t.Schema))
}

// sourceOf is a row as package wire reads it.
func sourceOf(r *routing.Route, database string, t *Topic, row *driver.Row) wire.Event {
	e := wire.Event{
		Identity: routing.IdentityOf(row), Database: database,
		Topic: t.Written, Key: row.Key.Key, Type: row.Type,
		ContentType: row.ContentType, SchemaVersion: row.SchemaVersion, SubjectVersion: row.SubjectVersion, Generation: row.Generation,
		Payload: row.Payload, Headers: row.Headers, Created: routing.Writable(row.Created),
	}
	if len(r.Headers) > 0 {
		e.Headers = maps.Clone(r.Headers)
		maps.Copy(e.Headers, row.Headers)
	}
	if t.Schema != "" {
		e.Schema, e.Headers = t.Schema, routing.WithSchema(e.Headers, t.Schema)
	}
	return e
}

// EventOf makes what a broker is given of a row.
func EventOf(r *routing.Route, database string, t *Topic, row *driver.Row) (driver.Event, error) {
	src := sourceOf(r, database, t, row)
	destination, err := r.Address.Expand(&src, r.Escaper)
	if err != nil {
		return driver.Event{}, err
	}
	m, err := r.Encoder.Encode(&src)
	if err != nil {
		return driver.Event{}, err
	}
	e := driver.Event{
		Identity: src.Identity, DedupID: routing.DedupID(row, src.Identity, t.Branch), Database: database, Branch: t.Branch,
		Topic: t.Written, Key: row.Key.Key, Type: row.Type, Destination: destination,
		ContentType: m.ContentType, Generation: row.Generation,
		Payload: m.Payload, Headers: m.Headers, Created: src.Created, Due: routing.Writable(row.Queued),
	}
	return e, nil
}

// MatchRoute returns the route of a topic, or nil. A copy goes by the route that its topic has, if
// that knows its branch, and otherwise by the route that its topic had before a reload.
func MatchRoute(routes []*routing.Route, database string, t *Topic) *routing.Route {
	passed := -1 // the age of the last configuration whose route does not know the branch
	for _, r := range routes {
		switch {
		case r.IsBranch() || r.Age > 0 && t.Branch == "":
			return nil
		case r.Age == passed || !routeMatches(r, database, t):
			continue
		case t.Branch == "":
			return r
		}
		if b, known := r.Takers[t.Branch]; known {
			return b
		}
		passed = r.Age
	}
	return nil
}

// Fits reports whether a store can hold the copies of a topic that has a route.
func (t *Topic) Fits() bool {
	return t.Route.Longest == 0 || len(t.Written)+len(naming.CopyMark)+t.Route.Longest <= routing.MaxTopicBytes
}

// BranchesOf returns the branches that get a copy of a row. An event without any is to be dropped.
func (t *Topic) BranchesOf(row *driver.Row) (names []string, err error) {
	if !t.Fits() {
		return nil, routing.ErrLongTopic
	}
	for _, b := range t.Route.BranchRoutes {
		if b.Rule.Takes(row) {
			names = append(names, b.Rule.Name)
		}
	}
	if len(names) == 0 && !t.Route.Drop {
		return nil, routing.ErrUntaken
	}
	return names, nil
}

// Topic is one topic of the database.
type Topic struct {
	Name       string         // as the store has it
	Base       string         // name without the branch
	Branch     string         // "" except for copies
	Schema     string         // "" except in a MultiSchema
	Written    string         // as the application wrote it
	Route      *routing.Route // nil if no route matches
	Dest       *Destination   // nil if the destination varies within the topic
	Unroutable bool           // an event without a route was met
	Met        bool           // an event was read since the last call of busyTopics
	Busy       time.Time      // when it was last known to have events
	Moving     bool           // it is paused until its route is replaced
}

// TopicWait is a set of reasons for which the events of a topic with branches wait.
type TopicWait uint8

const (
	ForRecord TopicWait = 1 << iota // records.go
	ForRest                         // splitting.go
)

// DestinationName returns the broker's name for the destination of a row.
func (t *Topic) DestinationName(database string, row *driver.Row) string {
	broker, ok := t.Route.Adapter.(driver.Destinationer)
	if !ok {
		return ""
	}
	src := sourceOf(t.Route, database, t, row)
	// An address that cannot be made fails the event when it is sent.
	address, _ := t.Route.Address.Expand(&src, t.Route.Escaper)
	return broker.Destination(driver.Event{Destination: address, Topic: t.Written, Key: row.Key.Key})
}
