package mqtt

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/eclipse/paho.golang/paho"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

const (
	headerContentType = "content-type"
	// headerEncoded names a property whose value stands percent-encoded; there is
	// one for each of them.
	headerEncoded = "postrider-encoded"
	// headerAside begins the name of a writer's header that an attribute has taken.
	headerAside = "header-"
	// maxString is the longest text of the protocol.
	maxString = 65_535
	// maxLength is the protocol's limit of a packet without its fixed header.
	maxLength = 268_435_455
)

// spell makes the message of an event.
func (b *Broker) spell(e *relay.Event) (*paho.Publish, error) {
	if err := checkTopic(e.Destination); err != nil {
		return nil, err
	}
	p := &paho.PublishProperties{User: make(paho.UserProperties, 0, len(e.Headers)+1)}
	for name, value := range e.Headers {
		spelt, err := propertyName(e.Headers, name)
		if err != nil {
			return nil, err
		}
		if spelt != "" {
			p.User = appendProperty(p.User, spelt, value)
		}
	}
	if p.ContentType = e.ContentType; !carries(e.ContentType) {
		p.ContentType = wire.EncodeValue(e.ContentType)
		p.User.Add(headerEncoded, headerContentType)
	}
	if b.cfg.MessageExpiry > 0 {
		seconds := uint32(b.cfg.MessageExpiry / time.Second)
		p.MessageExpiry = &seconds
	}
	return &paho.Publish{QoS: 1, Retain: b.cfg.Retain, Topic: e.Destination, Properties: p, Payload: e.Payload}, nil
}

// propertyName is where a header goes; "" for nowhere. CloudEvents' binding for MQTT
// gives the attributes no prefix, so a writer's header may have the name of one. It
// steps aside, unless it says the same, as traceparent does.
func propertyName(headers map[string]string, name string) (string, error) {
	if wire.IsAttribute(name) {
		name = name[len("ce-"):]
	} else if attribute, there := headers["ce-"+name]; there {
		if attribute == headers[name] {
			return "", nil
		}
		name = headerAside + name
		if _, taken := headers[name]; taken {
			return "", fmt.Errorf("header %q: taken by a header that has the name of a CloudEvents attribute", name)
		}
	}
	if name == "" || name == headerEncoded || !carries(name) {
		return "", fmt.Errorf("header %q: not a name that MQTT carries", name)
	}
	return name, nil
}

func appendProperty(to paho.UserProperties, name, value string) paho.UserProperties {
	if !carries(value) {
		to = append(to, paho.UserProperty{Key: headerEncoded, Value: name})
		value = wire.EncodeValue(value)
	}
	return append(to, paho.UserProperty{Key: name, Value: value})
}

// carries reports whether a text arrives as it is. Servers may end the connection
// of who sends control characters, code points that are no characters, or broken
// UTF-8 (1.5.4), and Mosquitto does.
func carries(s string) bool {
	for i, r := range s {
		switch {
		case r < ' ', 0x7f <= r && r <= 0x9f, 0xfdd0 <= r && r <= 0xfdef, r&0xfffe == 0xfffe:
			return false
		case r == utf8.RuneError && !strings.HasPrefix(s[i:], "\uFFFD"):
			return false
		}
	}
	return true
}

// fits refuses a packet that is larger than the server announced to take: it would
// end the connection, and with it the events beside this one. The client cuts
// texts that are too long without a word.
func (l *link) fits(m *paho.Publish) error {
	const text, property = 2, 1
	length := text + len(m.Topic) + 2 /* packet identifier */ + len(m.Payload)
	properties := 0
	for _, u := range m.Properties.User {
		if len(u.Key) > maxString || len(u.Value) > maxString {
			return fmt.Errorf("header %.100q: longer than %d bytes", u.Key, maxString)
		}
		properties += property + text + len(u.Key) + text + len(u.Value)
	}
	if n := len(m.Properties.ContentType); n > maxString {
		return errors.New("content type: too long")
	} else if n > 0 {
		properties += property + text + n
	}
	if m.Properties.MessageExpiry != nil {
		properties += property + 4
	}
	length += lengthOfLength(properties) + properties
	size := 1 + lengthOfLength(length) + length
	limit := maxLength
	if l.maxPacket > 0 {
		limit = min(limit, l.maxPacket)
	}
	if size > limit {
		err := fmt.Errorf("a packet of %d bytes, and the server takes %d", size, limit)
		return errclass.TooLarge(relay.Hint(err, "raise the server's largest packet (max_packet_size of Mosquitto), or make the event smaller"))
	}
	return nil
}

// lengthOfLength is how many bytes the protocol's number for a length has.
func lengthOfLength(n int) int {
	bytes := 1
	for ; n > 127; n >>= 7 {
		bytes++
	}
	return bytes
}

// Headers gives the user properties of a message back with their values decoded.
// CloudEvents attributes have no prefix in MQTT: "id", "type", "subject". For
// consumers.
func Headers(p *paho.PublishProperties) map[string]string {
	if p == nil {
		return nil
	}
	encoded := p.User.GetAll(headerEncoded)
	out := make(map[string]string, len(p.User))
	for _, u := range p.User {
		if u.Key != headerEncoded {
			out[u.Key] = u.Value
		}
	}
	for _, name := range encoded {
		if value, ok := out[name]; ok {
			out[name] = wire.DecodeValue(value)
		}
	}
	return out
}

// ContentType gives a message's content type back; "" for a tombstone.
func ContentType(p *paho.PublishProperties) string {
	if p == nil {
		return ""
	}
	if slices.Contains(p.User.GetAll(headerEncoded), headerContentType) {
		return wire.DecodeValue(p.ContentType)
	}
	return p.ContentType
}
