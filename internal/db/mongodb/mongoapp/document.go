package mongoapp

import (
	"crypto/sha256"
	"maps"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/outbox"
)

// MaxDocument bounds the document of a new event. It leaves room below the server's 16 MiB for
// the fields that a relay adds.
const MaxDocument = 16<<20 - 64<<10

// Document returns a complete event as a writer inserts it. The server replaces the empty
// timestamp in seq with the event's place in the order.
func Document(e outbox.Event, created time.Time) bson.D {
	doc := bson.D{
		{Key: "_id", Value: bson.NewObjectID()},
		{Key: "seq", Value: bson.Timestamp{}},
		{Key: "event_id", Value: UUID(e.ID)},
		{Key: "lane", Value: lane(e)},
		{Key: "topic", Value: e.Topic},
		{Key: "key", Value: e.Key},
		{Key: "payload", Value: Payload(e.Payload)},
		{Key: "content_type", Value: e.ContentType},
		{Key: "created_at", Value: bson.NewDateTimeFromTime(created)},
	}
	optional := func(set bool, name string, value any) {
		if set {
			doc = append(doc, bson.E{Key: name, Value: value})
		}
	}
	optional(e.Type != "", "type", e.Type)
	optional(e.SchemaVersion != 0, "schema_version", int32(e.SchemaVersion))
	optional(e.SubjectVersion != 0, "subject_version", e.SubjectVersion)
	optional(len(e.Headers) > 0, "headers", Headers(e.Headers))
	optional(!e.AvailableAt.IsZero(), "available_at", bson.NewDateTimeFromTime(e.AvailableAt))
	return doc
}

// lane repeats storeapi.LaneOf, which an application that only writes must not link.
func lane(e outbox.Event) int32 {
	if e.Key == "" {
		return int32(sha256.Sum256(e.ID[:])[0])
	}
	return int32(sha256.Sum256([]byte(e.Key))[0])
}

// UUID returns an event id as it is stored.
func UUID(id outbox.ID) bson.Binary { return bson.Binary{Subtype: bson.TypeBinaryUUID, Data: id[:]} }

// Payload returns a payload as it is stored. A tombstone is null.
func Payload(p []byte) any {
	if p == nil {
		return nil
	}
	return bson.Binary{Data: p}
}

// Headers returns headers as they are stored, sorted by name.
func Headers(headers map[string]string) bson.D {
	doc := make(bson.D, 0, len(headers))
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		doc = append(doc, bson.E{Key: name, Value: headers[name]})
	}
	return doc
}
