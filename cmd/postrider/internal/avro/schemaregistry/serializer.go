package schemaregistry

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/avrojson"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/relay"
)

const contentType = "application/avro"

type serializer struct {
	cache    *cache
	settings config.Avro
	// source is that of [avrojson.Options].
	source *avrojson.Schema
}

// Serializer returns the serializer of a route, or nil if the route has no Avro settings.
func (p *Pool) Serializer(settings config.Avro) relay.Serializer {
	if !settings.Registry.IsSet() {
		return nil
	}
	return serializer{p.cache(settings.Registry), settings, nil}
}

// Check reports why a route could not load the schema for an event like e. If the subject varies
// within the topic, it checks only that the registry answers.
func (p *Pool) Check(ctx context.Context, settings config.Avro, e relay.Event, fixedDestination bool) error {
	err := p.cache(settings.Registry).get(ctx, nameOf(settings, e), 0, requestTimeout).err
	varies := strings.Contains(settings.Subject, "{type}") || !fixedDestination && strings.Contains(settings.Subject, "{destination}")
	if varies && isDefinite(err) {
		return nil
	}
	return err
}

func nameOf(settings config.Avro, e relay.Event) schemaName {
	topic, _, _ := strings.Cut(e.Destination, ":") // a partition may follow
	return schemaName{subject: settings.SubjectOf(topic, e.Topic, e.Type), version: cmp.Or(settings.Version, latest)}
}

// Serialize implements [relay.Serializer].
func (s serializer) Serialize(ctx context.Context, e relay.Event) (_ relay.Event, err error) {
	if e.Payload == nil {
		return e, nil
	}
	if e.Type == "" && strings.Contains(s.settings.Subject, "{type}") {
		return e, relay.Permanent(errors.New("avro.subject uses {type}, and the event has no type"))
	}
	if e.Payload, err = s.encode(ctx, e); err != nil {
		return e, err
	}
	if e.ContentType != "" { // some formats send none
		e.ContentType = contentType
	}
	for name := range e.Headers {
		if strings.EqualFold(name, "content-type") {
			e.Headers = maps.Clone(e.Headers)
			e.Headers[name] = contentType
		} else if name == IDHeader { // readers would prefer it to the value's own id
			e.Headers = maps.Clone(e.Headers)
			delete(e.Headers, name)
		}
	}
	return e, nil
}

// encode blames a payload only if the registry has just confirmed the schema. An application may
// use a new version as soon as it is registered.
func (s serializer) encode(ctx context.Context, e relay.Event) ([]byte, error) {
	name := nameOf(s.settings, e)
	found := s.cache.get(ctx, name, time.Duration(s.settings.Refresh), briefWait)
	if found.schema == nil {
		return nil, relay.Unavailable(found.err)
	}
	value, err := s.frame(name, found.schema, e, nil)
	if err == nil || name.version != latest || errors.Is(err, avrojson.ErrNotJSON) {
		return value, relay.Permanent(err)
	}
	tried := found.schema
	value, lookup := s.frameEarlier(ctx, name, tried, e)
	if value != nil {
		return value, nil
	}
	if found = s.cache.get(ctx, name, retryInterval, requestTimeout); found.err != nil {
		return nil, relay.Unavailable(fmt.Errorf("%w; a newer version cannot be looked up: %w", err, found.err))
	}
	if found.schema.id != tried.id {
		if value, err = s.frame(name, found.schema, e, nil); err != nil {
			value, lookup = s.frameEarlier(ctx, name, found.schema, e)
		}
	}
	switch {
	case value != nil:
		return value, nil
	case lookup != nil:
		return nil, relay.Unavailable(fmt.Errorf("%w; the earlier versions cannot be looked up: %w", err, lookup))
	}
	return nil, relay.Rejected(relay.Hint(err, advice.OrSkip("register a version of the schema that fits")))
}

// frameEarlier uses the newest version before the latest that the payload fits, because waiting events
// and older instances of an application outlast a change of the schema. It returns nil if none
// fits, and an error if there may be more versions than it has tried.
func (s serializer) frameEarlier(ctx context.Context, name schemaName, newest *schema, e relay.Event) ([]byte, error) {
	versions, lookup := s.cache.versions(ctx, name.subject, newest, time.Duration(s.settings.Refresh))
	later := []*avrojson.Schema{newest.Schema}
	for _, version := range versions[1:] {
		if value, err := s.frame(name, version, e, later); err == nil {
			return value, nil
		}
		later = append(later, version.Schema)
	}
	return nil, lookup
}

func (s serializer) frame(name schemaName, with *schema, e relay.Event, later []*avrojson.Schema) ([]byte, error) {
	options := avrojson.Options{IgnoreUnknown: s.settings.UnknownFields == "ignore", Record: e.Type, Later: later, Source: s.source}
	value, err := with.Encode(with.header(len(e.Payload)/2), e.Payload, options)
	if err != nil {
		name.version = with.version
		return nil, fmt.Errorf("encode with %s: %w", name, err)
	}
	return value, nil
}

// header returns the start of a value, with room for its data.
func (s *schema) header(room int) []byte {
	return binary.BigEndian.AppendUint32(make([]byte, 1, headerBytes+room), uint32(s.id))
}
