package consume

import (
	"context"
	"maps"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/avro/schemaregistry"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// An Avro value is converted before it is stored, because the settings may take the id or the key
// from its fields. The delivery keeps its bytes: derived ids and refused rows are made of those.

// conversion is the JSON of one message's value, or the reason why it has none.
type conversion struct {
	json []byte
	err  error
}

// withValue returns the decoder for one message. An error is an outage of the schema registry.
func (dec Decoder) withValue(ctx context.Context, m wire.Message, topic string) (Decoder, error) {
	text, err := dec.Avro.Deserialize(ctx, topic, m.Headers[schemaregistry.IDHeader], m.Payload)
	if relay.IsUnavailable(err) {
		return dec, err
	}
	if text != nil || err != nil {
		dec.converted = &conversion{text, err}
	}
	return dec, nil
}

// withRefusedValue is withValue for the message in a row that [refuse] has made.
func (dec Decoder) withRefusedValue(ctx context.Context, row relay.Event) (Decoder, error) {
	id := wire.DecodeValue(row.Headers[wire.EncodeValue(schemaregistry.IDHeader)])
	m := wire.Message{Headers: map[string]string{schemaregistry.IDHeader: id}, Payload: row.Payload}
	return dec.withValue(ctx, m, wire.DecodeValue(row.Headers[headerTopic]))
}

// apply replaces an event's payload. c is nil if the value is not Avro.
func (c *conversion) apply(r *wire.Received) error {
	if c == nil {
		return nil
	}
	r.Payload, r.ContentType = c.json, outbox.ContentTypeJSON
	if _, ok := r.Headers[schemaregistry.IDHeader]; ok { // it would make the next reader take the JSON for Avro
		r.Headers = maps.Clone(r.Headers)
		delete(r.Headers, schemaregistry.IDHeader)
	}
	return c.err
}

// decodeAll waits out an outage of the schema registry. If ctx ends first, it returns the
// deliveries to the broker and reports false.
func (s *source) decodeAll(ctx context.Context, deliveries []consumer.Delivery) ([]event, bool) {
	events := make([]event, 0, len(deliveries))
	for len(events) < len(deliveries) {
		d := deliveries[len(events)]
		if dec, err := s.Decoder.withValue(ctx, d.Message, d.Topic); err == nil {
			events = append(events, dec.decode(d))
		} else if ctx.Err() != nil || !xtime.Sleep(ctx, s.outage.Fail(time.Now(), err)) {
			returnAll(ctx, deliveries)
			return nil, false
		}
	}
	return events, true
}

func returnAll(ctx context.Context, deliveries []consumer.Delivery) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	for _, d := range deliveries {
		d.Receipt.Return(ctx) //nolint:errcheck // it comes again either way
	}
}
