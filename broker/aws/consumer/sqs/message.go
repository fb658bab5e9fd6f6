package sqs

import (
	"context"
	"encoding/json"
	"maps"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/spell"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/protocol/property"
	"github.com/postrider/postrider/wire"
)

// receipt is a message in hand.
type receipt struct {
	client  *Client
	id      string
	message types.Message
	over    chan struct{} // closed when it is no longer in hand
	// handle is that of the latest copy. The client's lock guards it.
	handle *string
}

// Ack implements [consumer.Receipt].
func (r *receipt) Ack(ctx context.Context) error {
	r.client.end(r)
	return r.client.done.do(ctx, r)
}

// Return implements [consumer.Receipt].
func (r *receipt) Return(ctx context.Context) error {
	r.client.end(r)
	r.client.extending.RLock()
	defer r.client.extending.RUnlock()
	return r.client.back.do(ctx, r)
}

func (c *Client) end(r *receipt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.held[r.id] == r {
		delete(c.held, r.id)
		close(r.over)
	}
}

func (c *Client) ended(r *receipt) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.held[r.id] != r
}

func (c *Client) latest(r *receipt) *string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return r.handle
}

const (
	groupAttribute = "MessageGroupId"
	idAttribute    = "MessageDeduplicationId"
	countAttribute = "ApproximateReceiveCount"
)

func (c *Client) deliveries(receipts []*receipt) []consumer.Delivery {
	deliveries := make([]consumer.Delivery, len(receipts))
	for i, r := range receipts {
		deliveries[i] = consumer.Delivery{Message: read(&r.message), Topic: c.cfg.Queue, Key: r.message.Attributes[groupAttribute], Receipt: r}
		deliveries[i].ID, deliveries[i].Properties = r.message.Attributes[idAttribute], properties(&r.message)
		if id := r.message.MessageId; id != nil {
			deliveries[i].Position = *id
		}
	}
	return deliveries
}

// read undoes what the relay's brokers do to an event. Without raw delivery, SNS puts a
// message into JSON of its own; such a message has no attributes, and one of the relay
// always has some.
func read(m *types.Message) wire.Message {
	body, attributes := sdk.ToString(m.Body), make(map[string]string, len(m.MessageAttributes))
	for name, value := range m.MessageAttributes {
		attributes[name] = sdk.ToString(value.StringValue)
	}
	if len(attributes) == 0 {
		if inner, its, ok := spell.Unwrap([]byte(body)); ok {
			body, attributes = inner, its
		}
	}
	e, err := aws.Read(body, attributes)
	if err != nil { // foreign: it must not look like an event, whatever its attributes say
		headers := maps.Clone(attributes)
		delete(headers, "ce-specversion")
		return wire.Message{Headers: headers, Payload: []byte(body)}
	}
	return wire.Message{Headers: e.Headers, ContentType: e.ContentType, Payload: e.Payload}
}

// properties returns what [read] leaves out: binary attributes, and the origin of a message that
// SNS has wrapped.
func properties(m *types.Message) (all property.Map) {
	for name, value := range m.MessageAttributes {
		if value.StringValue == nil {
			all.Set(name, value.BinaryValue)
		}
	}
	var wrapped struct{ Type, TopicArn, Subject string }
	if len(m.MessageAttributes) == 0 && json.Unmarshal([]byte(sdk.ToString(m.Body)), &wrapped) == nil && wrapped.Type == "Notification" {
		all.SetField("sns-topic-arn", wrapped.TopicArn)
		all.SetField("sns-subject", wrapped.Subject)
	}
	return all
}
