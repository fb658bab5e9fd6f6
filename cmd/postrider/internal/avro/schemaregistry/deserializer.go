package schemaregistry

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// IDHeader is the header in which a producer can name the schema of a value.
const IDHeader = "__value_schema_id"

const (
	headerBytes = 5
	// unknownIDGrace is how long an unknown id counts as an outage. A replica of the registry
	// may lag, but one damaged record must not stop a consumer for good.
	unknownIDGrace = time.Minute
	// forever is how long the schema of an id is valid.
	forever = time.Duration(math.MaxInt64)
)

// Deserializer converts framed Avro to JSON. It is comparable, and its zero value converts nothing.
type Deserializer struct{ cache *cache }

// Deserializer returns the deserializer of a consumer.
func (p *Pool) Deserializer(registry config.Registry) Deserializer {
	if !registry.IsSet() {
		return Deserializer{}
	}
	return Deserializer{p.cache(registry)}
}

// Deserialize returns the JSON of a value from a topic, or nil if the value names no schema.
// idHeader is the record's [IDHeader], or "". An error is the value's fault unless it is [relay.Unavailable].
//
// Each value is decoded with the schema that it was written with. The id is looked up through the
// subject <topic>-value, which selects the registry's context.
func (d Deserializer) Deserialize(ctx context.Context, topic, idHeader string, value []byte) ([]byte, error) {
	if d.cache == nil || value == nil || idHeader == "" && (len(value) == 0 || value[0] != 0) {
		return nil, nil
	}
	name, data, err := unframe([]byte(idHeader), value)
	if err != nil {
		return nil, err
	}
	name.subject = valueSubject(topic)
	found := d.cache.get(ctx, name, forever, requestTimeout)
	switch {
	case errors.Is(found.err, errUnusable), errors.Is(found.err, errNotFound) && time.Since(found.missingSince) >= unknownIDGrace:
		return nil, found.err
	case found.err != nil:
		return nil, relay.Unavailable(found.err)
	}
	text, err := found.schema.Decode(data)
	if err != nil {
		return nil, fmt.Errorf("decode with %s: %w", name, err)
	}
	return text, nil
}

// unframe separates a value's schema from its data. A header has a zero byte and an id, or the
// byte 1 and a GUID, and the value then has no prefix.
func unframe(header, value []byte) (name schemaName, data []byte, _ error) {
	switch {
	case len(header) == 0 && len(value) >= headerBytes:
		name.id, data = idOf(value), value[headerBytes:]
	case len(header) == headerBytes && header[0] == 0:
		name.id, data = idOf(header), value
	case len(header) == 1+len(name.guid) && header[0] == 1:
		name.guid, data = outbox.ID(header[1:]), value
	}
	switch {
	case name.isOfRecord():
		return name, data, nil
	case len(header) > 0:
		return name, nil, fmt.Errorf("the header %s holds neither a schema id nor a GUID", IDHeader)
	}
	return name, nil, errors.New("the value has no schema id of 4 bytes, as Confluent's framing requires")
}

// idOf returns 0 for an id that no schema can have.
func idOf(frame []byte) int { return max(0, int(int32(binary.BigEndian.Uint32(frame[1:])))) }

func valueSubject(topic string) string { return topic + "-value" }

// CheckAccess reports why a registry cannot be asked for schemas, or for those of some topics.
func CheckAccess(ctx context.Context, cfg config.Registry, topics ...string) error {
	if !cfg.IsSet() {
		return nil
	}
	err := (&registry{cfg: cfg}).ask(func(c client) error {
		for _, topic := range topics {
			name := schemaName{subject: valueSubject(topic), version: latest}
			if _, err := c.get(ctx, name); errors.Is(err, errForbidden) {
				return fmt.Errorf("%s: %w", name, err)
			} else if err != nil && !isDefinite(err) {
				return err
			}
		}
		if len(topics) > 0 {
			return nil
		}
		// An id that exists could belong to a subject that these credentials may not read.
		_, err := c.get(ctx, schemaName{id: math.MaxInt32})
		if errors.Is(err, errForbidden) { // Redpanda's answer for an unknown id
			_, err = c.api.Subjects(ctx)
			err = explain(err)
		}
		return err
	})
	if err != nil && !isDefinite(err) {
		return fmt.Errorf("schema registry: %w", err)
	}
	return nil
}
