// Package avroconverter gives the records of Debezium's outbox event router the keys and values of
// Confluent's AvroConverter.
//
// It wraps the encoder of package debezium, and has it write what JsonConverter would: a Connect
// schema and a value. It translates both to Avro, and puts the id of the schema in front.
package avroconverter

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/cmd/postrider/internal/avro/schemaregistry"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
	"github.com/postrider/postrider/relay"
)

type encoder struct {
	kafka.Encoder
	key, value *converter // nil for a part that is not Avro
}

var _ kafka.ContextEncoder = encoder{}

// NewEncoder is [debezium.NewEncoder] for routers that may have the converter avro. They must
// agree on its settings, as the configuration's check ensures.
func NewEncoder(routers []config.Debezium) (kafka.Encoder, error) {
	var enc encoder
	schemas := new(schemaregistry.Pool)
	routers = slices.Clone(routers)
	for i := range routers {
		r := &routers[i]
		if r.KeyConverter == config.ConverterAvro {
			r.KeyConverter, enc.key = string(connect.AsJSONSchema), &converter{settings: r.KeyAvro.WithDefaults("key"), schemas: schemas}
		}
		if r.ValueConverter == config.ConverterAvro {
			r.ValueConverter, enc.value = string(connect.AsJSONSchema), &converter{settings: r.ValueAvro.WithDefaults("value"), schemas: schemas}
		}
	}
	inner, err := debezium.NewEncoder(routers)
	if err != nil {
		return nil, err
	}
	if enc.Encoder = inner; enc.key == nil && enc.value == nil {
		return inner, nil
	}
	return enc, nil
}

// Encode implements [kafka.Encoder]. It serves comparisons, so it registers no schema.
func (enc encoder) Encode(e *relay.Event) (kafka.Record, error) {
	return enc.encode(context.Background(), e, false) // each request has a timeout
}

// EncodeContext implements [kafka.ContextEncoder].
func (enc encoder) EncodeContext(ctx context.Context, e *relay.Event) (kafka.Record, error) {
	return enc.encode(ctx, e, true)
}

var validTopic = regexp.MustCompile(`^[\w.-]{1,249}$`)

func (enc encoder) encode(ctx context.Context, e *relay.Event, mayRegister bool) (kafka.Record, error) {
	r, err := enc.Encoder.Encode(e)
	if err != nil || !validTopic.MatchString(r.Topic) { // the broker refuses such a topic, so it gets no subject
		return r, err
	}
	if r.Key, err = enc.key.convert(ctx, r.Topic, r.Key, mayRegister); err != nil {
		return r, fmt.Errorf("the key: %w", err)
	}
	if r.Value, err = enc.value.convert(ctx, r.Topic, r.Value, mayRegister); err != nil {
		return r, fmt.Errorf("the value: %w", err)
	}
	return r, nil
}
