package amqp10conn

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/internal/protocol/property"
	"github.com/postrider/postrider/wire"
)

// AttributePrefix begins the application property of a CloudEvents attribute.
const AttributePrefix = "cloudEvents_"

// Attribute returns the CloudEvents attribute that an application property holds. The first
// version of the binding had a colon in the prefix.
func Attribute(property string) (name string, ok bool) {
	if name, ok = strings.CutPrefix(property, AttributePrefix); ok {
		return name, true
	}
	return strings.CutPrefix(property, "cloudEvents:")
}

// Read returns a message as the relay made it, with its attributes under "ce-". It also reads
// the native types that other senders may use for attributes and bodies.
func Read(m *amqp.Message) wire.Message {
	out := wire.Message{Headers: make(map[string]string, len(m.ApplicationProperties)), Payload: payload(m)}
	for name, value := range m.ApplicationProperties {
		if attribute, ok := Attribute(name); ok {
			name = "ce-" + attribute
		}
		switch v := value.(type) {
		case nil:
		case string:
			out.Headers[name] = v
		case time.Time, []byte:
			out.Headers[name] = property.Text(v)
		default:
			out.Headers[name] = fmt.Sprint(v)
		}
	}
	if m.Properties != nil && m.Properties.ContentType != nil {
		out.ContentType = *m.Properties.ContentType
	}
	return out
}

// defaultPriority is the priority of a message that names none.
const defaultPriority = 4

// Properties returns the fields and annotations of a message that [Read] leaves out, except for
// its message id and its group id.
func Properties(m *amqp.Message) (all property.Map) {
	if p := m.Properties; p != nil {
		all.SetField("amqp-subject", p.Subject)
		all.SetField("amqp-to", p.To)
		all.SetField("amqp-content-encoding", p.ContentEncoding)
		all.SetField("amqp-correlation-id", p.CorrelationID)
		all.SetField("amqp-reply-to", p.ReplyTo)
		all.SetField("amqp-reply-to-group-id", p.ReplyToGroupID)
		all.SetField("amqp-group-sequence", p.GroupSequence)
		all.SetField("amqp-creation-time", p.CreationTime)
		all.SetField("amqp-absolute-expiry-time", p.AbsoluteExpiryTime)
		all.SetField("amqp-user-id", string(p.UserID))
	}
	if h := m.Header; h != nil && h.Priority != defaultPriority {
		all.Set("amqp-priority", h.Priority)
	}
	for _, annotations := range []amqp.Annotations{m.Annotations, m.Footer} {
		for name, value := range annotations {
			all.Set(property.Text(name), value)
		}
	}
	for name, value := range m.ApplicationProperties {
		if value == nil {
			all.Set(name, nil)
		}
	}
	return all
}

// payload returns nil for a tombstone. A structured body stays in AMQP's encoding, so that a
// dead letter keeps it.
func payload(m *amqp.Message) []byte {
	switch value := m.Value.(type) {
	case string:
		return append([]byte{}, value...)
	case []byte:
		return append([]byte{}, value...)
	}
	switch {
	case len(m.Data) == 1 && m.Data[0] != nil:
		return m.Data[0]
	case len(m.Data) > 0:
		return append([]byte{}, bytes.Join(m.Data, nil)...)
	case m.Value == nil && m.Sequence == nil:
		return nil
	}
	encoded, err := (&amqp.Message{Value: m.Value, Sequence: m.Sequence}).MarshalBinary()
	if err != nil {
		return fmt.Append(nil, m.Value, m.Sequence)
	}
	return encoded
}
