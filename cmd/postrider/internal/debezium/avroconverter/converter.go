package avroconverter

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/avrojson"
	"github.com/postrider/postrider/cmd/postrider/internal/avro/schemaregistry"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

// maxCachedBytes bounds the text of the cached schemas. Each expanded payload can have its own.
const maxCachedBytes = 1 << 20

// converter converts either keys or values.
type converter struct {
	settings config.AvroConverter
	schemas  *schemaregistry.Pool

	mu     sync.Mutex
	shapes map[string]*shape // by the JSON of their Connect schemas
	cached int
}

// shape is a Connect schema with its translation.
type shape struct {
	connect *connectSchema
	avro    *avrojson.Schema
	text    string
}

// convert turns the output of JsonConverter into that of AvroConverter. A nil converter changes nothing.
func (c *converter) convert(ctx context.Context, topic string, envelope []byte, mayRegister bool) ([]byte, error) {
	if c == nil || envelope == nil {
		return envelope, nil
	}
	datum, err := c.datumOf(envelope)
	if err != nil || datum.Schema == nil {
		return nil, relay.Permanent(err)
	}
	subject := c.schemas.Subject(c.settings.Registry, strings.ReplaceAll(c.settings.Subject, "{destination}", topic))
	if c.settings.Schema == config.LatestSchema {
		return subject.Refit(ctx, datum)
	}
	return subject.Frame(ctx, datum, mayRegister && c.settings.Schema == config.RegisterSchema)
}

// datumOf returns the zero Datum for null, which is sent as a null key or a tombstone.
func (c *converter) datumOf(envelope []byte) (d schemaregistry.Datum, _ error) {
	var parts struct {
		Schema  json.RawMessage
		Payload any
	}
	in := json.NewDecoder(bytes.NewReader(envelope))
	if in.UseNumber(); in.Decode(&parts) != nil {
		return d, errors.New("the payload is nested too deeply")
	}
	if parts.Payload == nil {
		return d, nil
	}
	s, err := c.shapeOf(parts.Schema)
	if err != nil {
		return d, err
	}
	data, err := appendValue(nil, s.connect, parts.Payload, true)
	return schemaregistry.Datum{Schema: s.avro, Text: s.text, Data: data}, err
}

func (c *converter) shapeOf(schema []byte) (_ *shape, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if known := c.shapes[string(schema)]; known != nil {
		return known, nil
	}
	s := &shape{}
	if err := json.Unmarshal(schema, &s.connect); err != nil {
		return nil, err
	}
	if s.text, err = (translator{metadata: !c.settings.OmitMetadata, scrub: c.settings.ScrubNames}).translate(s.connect); err != nil {
		return nil, err
	}
	if s.avro, err = avrojson.Parse(s.text); err != nil { // its text may quote a member's name, which can be data
		return nil, fmt.Errorf("the %s has no valid Avro schema: two names collide, or it is nested too deeply", s.connect.Type)
	}
	if c.cached += len(schema); c.shapes == nil || c.cached > maxCachedBytes {
		c.shapes, c.cached = map[string]*shape{}, len(schema)
	}
	c.shapes[string(schema)] = s
	return s, nil
}
