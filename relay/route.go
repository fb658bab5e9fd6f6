package relay

import (
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/postrider/postrider/wire"
)

// route is a Route made ready: matched by topic, addressed by its template,
// encoded by its format.
type route struct {
	Route
	given   Route // as configured, which differs in a route that sends nothing
	address *wire.Template
	encoder *wire.Encoder
	broker  Broker
	escaper wire.Escaper

	fork            // its branches (branch_route.go)
	rule branchRule // if it is a branch
	age  int        // how many configurations ago it was replaced (outgoing.go)
}

func compileRoute(r Route, broker Broker) (*route, error) {
	if r.Topic == "" {
		return nil, errors.New("topic: empty pattern")
	}
	given := r
	if !r.sends() {
		r, broker = r.asSink()
	}
	if r.Destination == "" {
		r.Destination = wire.DefaultDestination(r.Format)
	}
	if given.sends() {
		given = r
	}
	encoder, err := wire.New(r.Format, r.Source)
	if err != nil {
		return nil, err
	}
	address, err := wire.ParseTemplate(r.Destination)
	if err != nil {
		return nil, err
	}
	escaper, _ := broker.(Addresser)
	return &route{Route: r, given: given, address: address, encoder: encoder, broker: broker, escaper: escaper}, nil
}

// matches reports whether the route is for events of this topic.
func (r *route) matches(database string, t *topic) bool {
	return (r.Database == "" || r.Database == database) && MatchTopic(r.Topic, t.written) &&
		(r.Schema == "" || t.schema != "" && MatchTopic(r.Schema, t.schema))
}

// MatchTopic reports whether a topic matches a pattern, in which * is any text,
// dots too. The text before the first asterisk must begin the topic, that after the
// last must end it, and each between must follow in order. Taking the earliest
// place for each is enough, since an asterisk takes any text.
func MatchTopic(pattern, topic string) bool {
	if !strings.Contains(pattern, "*") {
		return topic == pattern
	}
	pieces := strings.Split(pattern, "*")
	rest, ok := strings.CutPrefix(topic, pieces[0])
	if !ok {
		return false
	}
	last := len(pieces) - 1
	for _, piece := range pieces[1:last] {
		_, after, found := strings.Cut(rest, piece)
		if !found {
			return false
		}
		rest = after
	}
	return strings.HasSuffix(rest, pieces[last])
}

// source is a row as package wire reads it.
func (r *route) source(database string, t *topic, row *Row) wire.Event {
	e := wire.Event{
		Identity: row.identity(), Database: database,
		Topic: t.written, Key: row.Key.Key, Type: row.Type,
		ContentType: row.ContentType, SchemaVersion: row.SchemaVersion, SubjectVersion: row.SubjectVersion, Generation: row.Generation,
		Payload: row.Payload, Headers: row.Headers, Created: writable(row.Created),
	}
	if len(r.Headers) > 0 {
		e.Headers = maps.Clone(r.Headers)
		maps.Copy(e.Headers, row.Headers)
	}
	if t.schema != "" {
		e.Schema, e.Headers = t.schema, withSchema(e.Headers, t.schema)
	}
	return e
}

// event makes what a broker is given of a row.
func (r *route) event(database string, t *topic, row *Row) (Event, error) {
	src := r.source(database, t, row)
	destination, err := r.address.Expand(&src, r.escaper)
	if err != nil {
		return Event{}, err
	}
	m, err := r.encoder.Encode(&src)
	if err != nil {
		return Event{}, err
	}
	e := Event{
		Identity: src.Identity, DedupID: row.dedupID(src.Identity, t.branch), Database: database, Branch: t.branch,
		Topic: t.written, Key: row.Key.Key, Type: row.Type, Destination: destination,
		ContentType: m.ContentType, Generation: row.Generation,
		Payload: m.Payload, Headers: m.Headers, Created: src.Created, Due: writable(row.Queued),
	}
	return e, nil
}

// writable returns the zero time, which messages leave out, for a time that RFC 3339 cannot express.
func writable(t time.Time) time.Time {
	if year := t.UTC().Year(); year < 1 || year > 9999 {
		return time.Time{}
	}
	return t
}
