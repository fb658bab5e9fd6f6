package schemaregistry

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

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

// Deserialize returns the JSON of a value, or nil if the value is not framed. An error is the
// value's fault unless it is [relay.Unavailable].
func (d Deserializer) Deserialize(ctx context.Context, value []byte) ([]byte, error) {
	if d.cache == nil || len(value) == 0 || value[0] != 0 {
		return nil, nil
	}
	var name schemaName
	if len(value) >= headerBytes {
		name.id = int(int32(binary.BigEndian.Uint32(value[1:])))
	}
	if name.id <= 0 {
		return nil, errors.New("the value has no schema id of 4 bytes, as Confluent's framing requires")
	}
	found := d.cache.get(ctx, name, forever, requestTimeout)
	switch {
	case errors.Is(found.err, errUnusable), errors.Is(found.err, errNotFound) && time.Since(found.missingSince) >= unknownIDGrace:
		return nil, found.err
	case found.err != nil:
		return nil, relay.Unavailable(found.err)
	}
	text, err := found.schema.Decode(value[headerBytes:])
	if err != nil {
		return nil, fmt.Errorf("decode with %s: %w", name, err)
	}
	return text, nil
}

// CheckAccess reports why a registry cannot be asked for schemas.
func CheckAccess(ctx context.Context, registry config.Registry) error {
	if !registry.IsSet() {
		return nil
	}
	// An id that exists could belong to a subject that these credentials may not read.
	if _, err := fetch(ctx, registry, schemaName{id: math.MaxInt32}); err != nil && !isDefinite(err) {
		return fmt.Errorf("schema registry: %w", err)
	}
	return nil
}
