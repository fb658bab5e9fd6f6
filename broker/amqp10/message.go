package amqp10

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// The limits of Service Bus. That of the ids applies to all servers, so that a message is the
// same everywhere.
const (
	maxID         = 128
	maxProperty   = 32 << 10
	maxProperties = 64 << 10
)

// maxContentType is what RabbitMQ can pass on to clients of AMQP 0-9-1.
const maxContentType = 255

// encode makes the message of an event. It shares no bytes with the event.
func encode(e *relay.Event, server amqp10conn.Server) (*amqp.Message, error) {
	id := shorten(e.DedupID)
	m := &amqp.Message{
		Header:                &amqp.MessageHeader{Durable: true, Priority: 4}, // the protocol's default priority
		Properties:            &amqp.MessageProperties{MessageID: id},
		ApplicationProperties: make(map[string]any, len(e.Headers)),
	}
	switch {
	case e.Key != "":
		m.Properties.GroupID = new(shorten(e.Key))
	case server == amqp10conn.ServiceBus:
		// A queue with sessions refuses a message without a session id, and a subscription with
		// sessions dead-letters it. Other entities ignore the id.
		m.Properties.GroupID = &id
	}
	if len(e.ContentType) > maxContentType || strings.ContainsFunc(e.ContentType, func(r rune) bool { return r > unicode.MaxASCII }) {
		return nil, fmt.Errorf("content type: must be ASCII of at most %d bytes", maxContentType)
	}
	if e.ContentType != "" {
		m.Properties.ContentType = new(e.ContentType)
	}
	if e.Payload == nil {
		m.Value = amqp.Null{} // a message must have a body
	} else {
		m.Data = [][]byte{bytes.Clone(e.Payload)}
	}
	for name, value := range e.Headers {
		if err := checkHeader(name, value); err != nil {
			return nil, err
		}
	}
	for name, value := range wire.Respell(e.Headers, amqp10conn.AttributePrefix) {
		m.ApplicationProperties[name] = value
	}
	if server == amqp10conn.ServiceBus {
		return m, checkServiceBus(e.Headers)
	}
	return m, nil
}

// shorten returns an id that every server takes: the text itself, or its SHA-256 in hex.
func shorten(text string) string {
	if len(text) <= maxID && utf8.ValidString(text) && !strings.ContainsFunc(text, unicode.IsControl) && strings.TrimSpace(text) == text {
		return text
	}
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

// checkHeader refuses what a string of AMQP cannot carry, the properties by which Artemis
// schedules, replaces or drops a message, and names that would be read as attributes.
func checkHeader(name, value string) error {
	_, attribute := amqp10conn.Attribute(name)
	switch {
	case name == "" || !utf8.ValidString(name):
		return errors.New("header name: empty or not UTF-8")
	case !utf8.ValidString(value):
		return fmt.Errorf("header %q: the value is not UTF-8", name)
	case strings.HasPrefix(name, "_AMQ") || strings.HasPrefix(name, "_HQ"):
		return fmt.Errorf("header %q: Artemis takes it as a command", name)
	case attribute:
		return fmt.Errorf("header %q: the place of an attribute", name)
	}
	return nil
}

// checkServiceBus refuses headers that Service Bus is certain to refuse, and those that it might
// merge. It counts its own properties too, so it can refuse a little less than this allows.
func checkServiceBus(headers map[string]string) error {
	const hint = "move large values from the headers into the payload"
	total, seen := 0, make(map[string]bool, len(headers))
	for name, value := range wire.Respell(headers, amqp10conn.AttributePrefix) {
		if len(value) > maxProperty {
			return relay.Hint(fmt.Errorf("header %q: %d bytes, and Service Bus takes %d", name, len(value), maxProperty), hint)
		}
		lower := strings.ToLower(name)
		if seen[lower] {
			return fmt.Errorf("header %q: another header has the same name in another letter case", name)
		}
		total, seen[lower] = total+len(name)+len(value), true
	}
	if total > maxProperties {
		return relay.Hint(fmt.Errorf("%d bytes of headers, and Service Bus takes %d", total, maxProperties), hint)
	}
	return nil
}
