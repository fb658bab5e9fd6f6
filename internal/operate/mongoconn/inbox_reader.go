package mongoconn

import (
	"context"
	"errors"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate/dbapi"
)

var _ dbapi.InboxReader = (*Conn)(nil)

// entryID is a bound for the _id of inbox entries, which sorts by the consumer and then the event.
func entryID(consumer string, event any) bson.D {
	return bson.D{{Key: "consumer", Value: consumer}, {Key: "event", Value: event}}
}

// entryIDs is the condition on the _id of a page's entries.
func entryIDs(p dbapi.InboxPage) bson.M {
	if len(p.Among) == 0 {
		return bson.M{"$gt": entryID(p.Consumer, p.After), "$lt": entryID(p.Consumer, bson.MaxKey{})}
	}
	ids := make(bson.A, len(p.Among))
	for i, identity := range p.Among {
		ids[i] = entryID(p.Consumer, identity)
	}
	return bson.M{"$in": ids}
}

// InboxEntries implements [dbapi.InboxReader], along the index of _id.
func (c *Conn) InboxEntries(ctx context.Context, p dbapi.InboxPage) (entries []dbapi.InboxEntry, err error) {
	err = c.use(ctx, "read a page", func(db *mongobase.DB) error {
		collection, at := db.Inbox, "applied_at"
		if p.Dead {
			collection, at = db.InboxDead, "died_at"
		}
		cursor, err := collection.Find(ctx, bson.M{
			"_id":      entryIDs(p),
			"_id.part": bson.M{"$exists": false}, // a large dead letter has further documents
		}, options.Find().SetSort(bson.M{"_id": 1}).SetLimit(int64(p.Limit)).SetProjection(bson.M{at: 1}))
		if err != nil {
			return err
		}
		defer cursor.Close(ctx) //nolint:errcheck // Err reports a failure
		for cursor.Next(ctx) {
			var e dbapi.InboxEntry
			e.Identity, _ = cursor.Current.Lookup("_id", "event").StringValueOK()
			e.At, _ = cursor.Current.Lookup(at).TimeOK()
			entries = append(entries, e)
		}
		return cursor.Err()
	})
	return entries, err
}

// Now implements [dbapi.InboxReader].
func (c *Conn) Now(ctx context.Context) (now time.Time, err error) {
	err = c.use(ctx, "clock of the database", func(db *mongobase.DB) (err error) {
		now, err = db.Now(ctx)
		return err
	})
	return now, err
}

// NextInboxConsumer implements [dbapi.InboxReader].
func (c *Conn) NextInboxConsumer(ctx context.Context, after string) (name string, err error) {
	err = c.use(ctx, "list the consumers", func(db *mongobase.DB) error {
		doc, err := db.Inbox.FindOne(ctx, bson.M{"_id": bson.M{"$gt": entryID(after, bson.MaxKey{})}}, options.FindOne().SetSort(bson.M{"_id": 1})).Raw()
		if errors.Is(err, mongo.ErrNoDocuments) {
			return nil
		}
		if err == nil {
			name, _ = doc.Lookup("_id", "consumer").StringValueOK()
		}
		return err
	})
	return name, err
}
