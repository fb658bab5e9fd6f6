package driver

import "context"

// Serializer converts the messages of a route before the broker gets them, for example to Avro.
// It must be safe for concurrent use. A reload compares serializers with ==.
type Serializer interface {
	// Serialize returns e with another Payload, ContentType or Headers, and does not write to
	// those of e. It is called for each attempt, within the publish timeout, and for previews.
	//
	// An error is marked like that of a [Broker], and holds back the later events of its key.
	// It may name the payload's fields, so it is not searched for parts of the payload, and
	// must quote no value.
	Serialize(ctx context.Context, e Event) (Event, error)
}
