package schemaregistry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/avrojson"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/relay"
)

// subjectRefresh is how long a [Subject] relies on an answer.
const subjectRefresh = time.Minute

// Subject frames data that comes with its own schema, as that of Kafka Connect does. Its errors
// are marked like those of a [relay.Broker].
type Subject struct {
	cache *cache
	name  string
}

// Subject returns a subject of a registry.
func (p *Pool) Subject(registry config.Registry, name string) Subject {
	return Subject{p.cache(registry), name}
}

// Datum is Avro data with its schema, which has no recursive type.
type Datum struct {
	Schema *avrojson.Schema
	// Text is the source of Schema.
	Text string
	Data []byte
}

// Frame puts the id of the version that is most like the datum's schema in front of the data. If
// there is none and register is set, it registers the schema.
func (s Subject) Frame(ctx context.Context, d Datum, register bool) ([]byte, error) {
	version, err := s.find(ctx, d.Schema, subjectRefresh, briefWait)
	if version == nil && !register {
		version, err = s.find(ctx, d.Schema, retryInterval, requestTimeout)
	}
	if version == nil && register && !errors.Is(err, errUnusable) {
		found := s.cache.get(ctx, schemaName{subject: s.name, text: d.Text}, subjectRefresh, briefWait)
		version, err = found.schema, found.err
	}
	switch {
	case version != nil:
		return append(version.header(len(d.Data)), d.Data...), nil
	case errors.Is(err, errRefused):
		return nil, relay.Rejected(relay.Hint(err, advice.OrSkip("change the subject's compatibility level")))
	case err != nil:
		return nil, relay.Unavailable(err)
	}
	return nil, relay.Rejected(relay.Hint(fmt.Errorf("schema registry: no version of subject %q is the event's schema", s.name),
		"register the schema, or let the connector or auto_register do so"))
}

// find returns nil if no version can stand for the schema, and an error if it has not seen them all.
func (s Subject) find(ctx context.Context, wanted *avrojson.Schema, maxAge, patience time.Duration) (best *schema, _ error) {
	found := s.cache.get(ctx, schemaName{subject: s.name, version: latest}, maxAge, patience)
	if found.schema == nil {
		return nil, found.err
	}
	if found.schema.Likeness(wanted) == avrojson.Same {
		return found.schema, nil
	}
	versions, err := s.cache.versions(ctx, s.name, found.schema, subjectRefresh)
	for _, version := range versions {
		if likeness := version.Likeness(wanted); likeness == avrojson.Same {
			return version, nil
		} else if likeness == avrojson.Equivalent && best == nil {
			best = version
		}
	}
	return best, cmp.Or(err, found.err)
}

// Refit encodes the datum's value with the newest version that it fits, as a route does. Unlike
// a route's JSON, a datum tells bytes from strings, and neither fits the other.
func (s Subject) Refit(ctx context.Context, d Datum) ([]byte, error) {
	payload, err := d.Schema.Decode(d.Data)
	if err != nil {
		return nil, relay.Permanent(err)
	}
	route := serializer{s.cache, config.Avro{Subject: s.name, Refresh: config.Duration(subjectRefresh)}, d.Schema}
	return route.encode(ctx, relay.Event{Payload: payload})
}
