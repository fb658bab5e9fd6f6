package aws

import (
	"errors"

	"github.com/postrider/postrider/broker/aws/internal/spell"
)

// Message is an event as a consumer reads it.
type Message struct {
	// Headers are the event's headers, attributes of CloudEvents under "ce-".
	Headers map[string]string
	// ContentType is the payload's; "" for a tombstone.
	ContentType string
	// Payload is what the writer wrote; nil is a tombstone.
	Payload []byte
}

// ErrMessage is returned by Read for a message whose marks do not fit what it
// holds: something else made it, or changed it on its way. Treat it as any foreign
// message in the queue.
var ErrMessage = errors.New("not a message of postrider: body or headers do not fit their marks")

// Read makes an event of an SQS or SNS message's body and its attributes. Consumers in Go call
// sqs.Read or sns.Read, which know the types of their client.
func Read(body string, attributes map[string]string) (Message, error) {
	headers, contentType, payload, ok := spell.Read(body, attributes)
	if !ok {
		return Message{}, ErrMessage
	}
	return Message{Headers: headers, ContentType: contentType, Payload: payload}, nil
}
