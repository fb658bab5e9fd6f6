package rabbitmq

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/protocol/replaymark"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// attributePrefix is how the AMQP binding of CloudEvents writes its attributes.
const attributePrefix = "cloudEvents_"

// spell fills m with an event. The headers of m are used again: the client writes
// them out before its Publish returns.
//
// What the server answers by closing the channel or the connection is refused
// here: the event would take its neighbours along.
func (l *link) spell(m *amqp.Publishing, e *relay.Event) error {
	if len(e.ContentType) > maxName {
		return errors.New("content type: longer than 255 bytes")
	}
	if limit := l.maxBody.Load(); int64(len(e.Payload)) > limit {
		err := fmt.Errorf("%d bytes, and the server takes %d", len(e.Payload), limit)
		return relay.Hint(err, "raise max_message_size of the server (and of the broker's options, if it is there), or make the event smaller")
	}
	clear(m.Headers)
	size := headerFrame
	for name, value := range wire.Respell(e.Headers, attributePrefix) {
		if err := checkName(e, name); err != nil {
			return err
		}
		m.Headers[name] = value
		size += fieldOverhead + len(name) + len(value)
	}
	if replaymark.Needed(e) {
		generation := strconv.Itoa(e.Generation)
		m.Headers[wire.GenerationHeader] = generation
		size += fieldOverhead + len(wire.GenerationHeader) + len(generation)
	}
	m.MessageId, m.ContentType, m.Body = messageID(e.Identity), e.ContentType, e.Payload
	size += len(m.MessageId) + len(m.ContentType)
	limit := l.conn.Config.FrameSize
	if limit > 0 && size > limit {
		err := fmt.Errorf("%d bytes of headers, and the server takes %d", size, limit)
		return errclass.TooLarge(relay.Hint(err, "raise frame_max of the server, or give the event smaller headers"))
	}
	if limit <= 0 || size+attributesSize(e.Headers) <= limit {
		repeatAttributes(m.Headers, e.Headers)
	}
	return nil
}

// repeatAttributes adds the attributes under the prefix "ce-", where the RabbitMQ binding
// of the CloudEvents SDK for Python looks for them.
func repeatAttributes(to amqp.Table, headers map[string]string) {
	for name, value := range headers {
		if wire.IsAttribute(name) {
			to[name] = value
		}
	}
}

// attributesSize is how many bytes repeatAttributes adds to the frame.
func attributesSize(headers map[string]string) (size int) {
	for name, value := range headers {
		if wire.IsAttribute(name) {
			size += fieldOverhead + len(name) + len(value)
		}
	}
	return size
}

const (
	// headerFrame is what a frame with a message's properties holds beside them:
	// the frame's own 8 bytes, class, weight, body size and flags (14), delivery
	// mode (1), the lengths of content type and id (2) and of the headers (4).
	headerFrame = 8 + 14 + 1 + 2 + 4
	// fieldOverhead is the length of a header's name, its type, and the length of
	// its value.
	fieldOverhead = 1 + 1 + 4
)

// messageID is the event's identity, as far as the protocol can carry it.
func messageID(identity string) string {
	if len(identity) <= maxName {
		return identity
	}
	sum := sha256.Sum256([]byte(identity))
	return hex.EncodeToString(sum[:])
}

// checkName refuses names that the protocol cannot carry, those by which a
// publisher commands the server (CC and BCC route a message to further queues),
// and those that would stand in the place of an attribute.
func checkName(e *relay.Event, name string) error {
	switch {
	case len(name) > maxName:
		return errors.New("header name: longer than 255 bytes")
	case name == "CC" || name == "BCC":
		return fmt.Errorf("header %q: the server takes it as a command", name)
	case strings.HasPrefix(name, "cloudEvents"):
		if _, written := e.Headers[name]; written {
			return fmt.Errorf("header %q: the place of an attribute", name)
		}
	}
	return nil
}

// Headers gives a message's headers back as the relay was given them: attributes
// under "ce-", without what the server added. For consumers.
func Headers(t amqp.Table) map[string]string {
	out := make(map[string]string, len(t))
	for name, value := range t {
		text, ok := value.(string)
		if !ok {
			continue // the server's own: x-death, x-delivery-count …
		}
		if attribute, ok := strings.CutPrefix(name, attributePrefix); ok {
			name = "ce-" + attribute
		}
		out[name] = text
	}
	return out
}
