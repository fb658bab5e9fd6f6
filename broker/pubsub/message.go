package pubsub

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/protobuf/proto"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/protocol/replaymark"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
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
		return "", nil, permanent(errclass.TooLarge(fmt.Errorf("%d bytes, pubsub takes %d", size, maxRequest)))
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

const (
	// maxAttributes, maxName and maxValue are the service's limits.
	maxAttributes = 100
	maxName       = 256
	maxValue      = 1024

	attributeContentType = "content-type"
	// attributeEnvelopeType is where the CloudEvents SDK for Go looks for the content type
	// of a structured message.
	attributeEnvelopeType = "Content-Type"
	// attributeRest holds the headers that cannot be attributes, as a JSON object. It
	// goes on in attributes with "-1", "-2" … behind this name.
	attributeRest = "postrider-headers"
	// attributeEmpty is there where there is nothing else: the service refuses a
	// message without data and attributes.
	attributeEmpty = "postrider-empty"
)

// attributesOf are the event's headers and its content type.
func attributesOf(e *relay.Event) (map[string]string, error) {
	attributes := make(map[string]string, len(e.Headers)+1)
	rest := map[string]string{}
	put := func(name, value string) error {
		switch {
		case !utf8.ValidString(name) || !utf8.ValidString(value):
			return fmt.Errorf("header %q: not UTF-8", name)
		case fits(name, value):
			attributes[name] = value
		default:
			rest[name] = value
		}
		return nil
	}
	for name, value := range replaymark.Headers(e) {
		if err := put(name, value); err != nil {
			return nil, err
		}
	}
	if e.ContentType != "" {
		if err := put(attributeContentType, e.ContentType); err != nil {
			return nil, err
		}
	}
	if len(attributes) > maxAttributes { // it must not displace a header that a filter may use
		delete(attributes, wire.OutboxTopic)
	}
	if len(rest) > 0 || len(attributes) > maxAttributes {
		return spread(attributes, rest)
	}
	if len(attributes) == 0 && len(e.Payload) == 0 {
		attributes[attributeEmpty] = "true"
	}
	return attributes, nil
}

// repeatContentType adds the content type under the name that the CloudEvents SDK for Go
// reads. It adds nothing if that would displace another attribute.
func repeatContentType(attributes map[string]string, e *relay.Event) {
	if e.ContentType == "" || len(e.ContentType) > maxValue || len(attributes) >= maxAttributes {
		return
	}
	if wire.LacksDataContentType(e.Headers) {
		attributes[wire.DataContentType] = e.ContentType
	} else if _, taken := e.Headers[attributeEnvelopeType]; !taken && wire.IsEnvelope(e.ContentType) {
		attributes[attributeEnvelopeType] = e.ContentType
	}
}

// fits reports whether a header can be an attribute. Names that begin with goog are
// the service's own.
func fits(name, value string) bool {
	return name != "" && len(name) <= maxName && len(value) <= maxValue &&
		!strings.HasPrefix(strings.ToLower(name), "goog") && !strings.HasPrefix(name, "postrider-")
}

// spread adds the rest in pieces. Attributes that leave no room for them join it:
// the writer's first, from the end of the alphabet.
func spread(attributes, rest map[string]string) (map[string]string, error) {
	names := slices.SortedFunc(maps.Keys(attributes), func(a, b string) int {
		if wire.IsAttribute(a) != wire.IsAttribute(b) {
			if wire.IsAttribute(a) {
				return -1
			}
			return 1
		}
		return strings.Compare(a, b)
	})
	for {
		pieces := cut(rest)
		if len(names)+len(pieces) <= maxAttributes {
			for n, piece := range pieces {
				attributes[restName(n)] = piece
			}
			return attributes, nil
		}
		if len(names) == 0 {
			return nil, errclass.TooLarge(fmt.Errorf("headers of more than %d bytes, pubsub takes %d attributes of %d", maxAttributes*maxValue, maxAttributes, maxValue))
		}
		last := names[len(names)-1]
		names = names[:len(names)-1]
		rest[last] = attributes[last]
		delete(attributes, last)
	}
}

// cut makes pieces of a JSON object that are attributes each: whole characters, at
// most maxValue bytes.
func cut(rest map[string]string) (pieces []string) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(rest) // a map of strings cannot fail
	for text := strings.TrimSuffix(b.String(), "\n"); text != ""; {
		end := min(maxValue, len(text))
		for end < len(text) && !utf8.RuneStart(text[end]) {
			end--
		}
		pieces, text = append(pieces, text[:end]), text[end:]
	}
	return pieces
}

func restName(n int) string {
	if n == 0 {
		return attributeRest
	}
	return attributeRest + "-" + strconv.Itoa(n)
}

// Headers gives a message's headers back as the relay was given them, attributes of
// CloudEvents under "ce-". For consumers.
func Headers(attributes map[string]string) map[string]string {
	all := whole(attributes)
	contentType := all[attributeContentType]
	delete(all, attributeContentType)
	wire.DropDataContentType(all, contentType)
	if wire.IsEnvelope(contentType) && all[attributeEnvelopeType] == contentType {
		delete(all, attributeEnvelopeType)
	}
	return all
}

// ContentType gives a message's content type back; "" for a tombstone.
func ContentType(attributes map[string]string) string { return whole(attributes)[attributeContentType] }

// whole puts the pieces of the headers that could not be attributes together again.
func whole(attributes map[string]string) map[string]string {
	all := maps.Clone(attributes)
	if all == nil {
		all = map[string]string{}
	}
	delete(all, attributeEmpty)
	var rest strings.Builder
	for n := 0; ; n++ {
		piece, ok := attributes[restName(n)]
		if !ok {
			break
		}
		rest.WriteString(piece)
		delete(all, restName(n))
	}
	// What is no JSON was not made here; the attributes are all there is then.
	_ = json.Unmarshal([]byte(rest.String()), &all)
	return all
}
