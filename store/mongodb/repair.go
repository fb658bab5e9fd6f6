package mongodb

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/outbox"
)

// # Documents that have bypassed the validator
//
// Most faults become Row.Flaw, and the relay blocks the event. But the relay cannot name a
// document without a valid seq, event_id, topic or key, and cannot mark one that has no room left.
// A read that meets such a document blocks it on the spot, and starts again.

// roomy is the size up to which a document can take a mark and a cause of death. The validator
// keeps documents below it.
const roomy = maxDocument - 32<<10

// malformedTopic replaces a topic that is not valid.
const malformedTopic = "malformed"

// brokenError is returned by a query that has met such documents.
type brokenError struct {
	repairs []mongo.WriteModel
	bytes   int // of the documents that the repairs keep in memory
}

func (*brokenError) Error() string { return "the outbox has malformed documents" }

// note adds the repair of a document if it needs one, and reports whether it does.
func (b *brokenError) note(doc bson.Raw, e *mongobase.Event, size int64) bool {
	if len(e.Broken) == 0 && size <= roomy {
		return false
	}
	doc, b.bytes = slices.Clone(doc), b.bytes+len(doc)
	// This update frees more than it adds. Decode knows what "held: true" means.
	update := bson.M{"$set": bson.M{"held": true}, "$unset": bson.M{"lane": "", "retry_at": "", "last_error": ""}}
	if size <= roomy {
		update = replaceBroken(doc, e)
	}
	b.repairs = append(b.repairs, mongo.NewUpdateOneModel().SetFilter(bson.M{"_id": bson.M{"$eq": doc.Lookup("_id")}}).SetUpdate(update))
	return true
}

// replaceBroken returns the update that blocks a document and gives it valid fields. The field
// malformed keeps their values, and is itself a flaw until an operator removes it.
func replaceBroken(doc bson.Raw, e *mongobase.Event) bson.M {
	set := bson.M{"held": storeapi.HeldBlocked, "last_error": "the event cannot be sent: " + mongobase.Malformed(e.Broken[0]), "key": e.Key.Key}
	unset := bson.M{"retry_at": ""}
	update := bson.M{"$set": set, "$unset": unset}
	originals := bson.M{}
	for _, field := range e.Broken {
		switch field {
		case "seq": // its place is unknown, so it holds back all events of its key
			set["seq"] = bson.Timestamp{T: 1, I: uint32(rand.Int32())}
			if !slices.Contains(e.Broken, "queued_at") {
				update["$currentDate"] = bson.M{"queued_at": true}
			}
			continue
		case "held":
			continue
		case "event_id":
			e.EventID = outbox.NewID()
			set["event_id"] = mongobase.UUID(e.EventID)
		case "topic":
			set["topic"] = malformedTopic
		case "key":
		default:
			unset[field] = ""
		}
		if originals[field] = nil; !doc.Lookup(field).IsZero() {
			originals[field] = doc.Lookup(field)
		}
		set["malformed"] = originals
	}
	set["lane"] = int32(storeapi.LaneOf(e.Key.Key, e.EventID))
	return update
}

// read runs f in a snapshot, and again in a new one after it has met documents to repair.
func (s *Store) read(ctx context.Context, what string, f func(context.Context, *mongobase.DB) error) error {
	return s.db.run(ctx, what, func(ctx context.Context, db *mongobase.DB) error {
		for {
			err := db.Snapshot(ctx, func(ctx context.Context) error { return f(ctx, db) })
			broken, ok := errors.AsType[*brokenError](err)
			if !ok {
				return err
			}
			if _, err := db.Outbox.BulkWrite(ctx, broken.repairs); err != nil {
				return errclass.Hint(err, "a malformed document in the outbox could not be blocked: correct or remove it")
			}
		}
	})
}
