package pubsub

import (
	"context"
	"strings"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"

	broker "github.com/postrider/postrider/broker/pubsub"
	"github.com/postrider/postrider/internal/protocol/property"
	"github.com/postrider/postrider/wire"
)

// decode reverses the broker's encoding. What the service adds is among the properties.
func decode(received *pubsubpb.PubsubMessage) (m wire.Message, properties property.Map) {
	attributes := received.GetAttributes()
	for name, value := range attributes {
		if strings.HasPrefix(name, "goog") {
			properties.Set(name, value)
			delete(attributes, name)
		}
	}
	if at := received.GetPublishTime(); at != nil {
		properties.Set("pubsub-publish-time", at.AsTime())
	}
	m = wire.Message{Headers: broker.Headers(attributes), ContentType: broker.ContentType(attributes), Payload: received.GetData()}
	if m.Payload == nil && m.ContentType != "" { // only a tombstone has no content type
		m.Payload = []byte{}
	}
	return m, properties
}

// receipt is one delivery of a message.
type receipt struct {
	of    *Client
	ackID string
	// returned is guarded by the client's extending.
	returned bool
}

// Ack implements [consumer.Receipt].
func (r *receipt) Ack(ctx context.Context) error {
	client, err := r.of.conn.get(ctx)
	if err != nil {
		return err
	}
	return client.Acknowledge(ctx, &pubsubpb.AcknowledgeRequest{Subscription: r.of.cfg.Subscription, AckIds: []string{r.ackID}})
}

// Return implements [consumer.Receipt].
func (r *receipt) Return(ctx context.Context) error {
	r.of.extending.Lock()
	r.returned = true
	r.of.extending.Unlock()
	return r.of.setDeadline(ctx, []string{r.ackID}, 0)
}
