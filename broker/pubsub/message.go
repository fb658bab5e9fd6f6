package pubsub

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"unicode/utf8"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/protobuf/proto"

	"github.com/postrider/postrider/relay"
)

// maxKey is the service's limit of an ordering key.
const maxKey = 1024

// spell makes a message of an event, and its topic's full name. The error is final
// for this try, and marked.
func (b *Broker) spell(e *relay.Event) (topic string, m *pubsubpb.PubsubMessage, err error) {
	permanent := func(err error) error {
		return relay.Permanent(fmt.Errorf("publish to pubsub, topic %q: %w", e.Topic, err))
	}
	if topic, err = b.topic(e.Destination); err != nil {
		return "", nil, permanent(err)
	}
	attributes, err := attributesOf(e)
	if err != nil {
		return "", nil, permanent(err)
	}
	repeatContentType(attributes, e)
	m = &pubsubpb.PubsubMessage{Data: e.Payload, Attributes: attributes, OrderingKey: orderingKey(e.Key)}
	// The other fields of the request take a few bytes for their tags and lengths.
	if size := proto.Size(m) + len(topic) + 20; size > maxRequest {
		return "", nil, permanent(fmt.Errorf("%d bytes, pubsub takes %d", size, maxRequest))
	}
	return topic, m, nil
}

// orderingKey is the key, or its hash where the service cannot take it: equal keys
// stay equal.
func orderingKey(key string) string {
	if len(key) <= maxKey && utf8.ValidString(key) {
		return key
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:])
}
