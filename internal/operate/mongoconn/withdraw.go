package mongoconn

import (
	"context"
	"regexp"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
)

// withdrawnDocuments bounds one command.
const withdrawnDocuments = 500

// withdraw scans the outbox, which max_backlog or max_stored bounds.
func withdraw(ctx context.Context, db *mongobase.DB, w *dbapi.Withdrawal) error {
	if w == nil {
		return nil
	}
	field, filter := "headers."+w.Header, bson.M{}
	if w.Prefix != "" {
		filter[field] = bson.Regex{Pattern: "^" + regexp.QuoteMeta(w.Prefix)}
	}
	cursor, err := db.Outbox.Find(ctx, filter, options.Find().SetProjection(bson.M{field: 1}))
	type pending struct {
		ID      bson.RawValue `bson:"_id"`
		Headers map[string]string
	}
	docs, err := mongobase.All[pending](ctx, cursor, err)
	if err != nil {
		return err
	}
	values := make([]string, len(docs))
	for i, doc := range docs {
		values[i] = doc.Headers[w.Header]
	}
	chosen, err := w.Choose(ctx, values)
	if err != nil || len(chosen) == 0 {
		return err
	}
	now, err := db.Now(mongoapp.Outside(ctx))
	if err != nil {
		return err
	}
	for some := range slices.Chunk(chosen, withdrawnDocuments) {
		ids := make(bson.A, len(some))
		for n, i := range some {
			ids[n] = docs[i].ID
		}
		these := bson.M{"_id": bson.M{"$in": ids}}
		if err := keepCopies(ctx, db, these, now); err != nil {
			return mongoapp.Conceal(err)
		}
		if _, err := db.Outbox.DeleteMany(ctx, these); err != nil {
			return err
		}
	}
	return nil
}

// keepCopies copies events to the dead letters. It holds one batch of the cursor at a time.
func keepCopies(ctx context.Context, db *mongobase.DB, filter bson.M, now time.Time) error {
	cursor, err := db.Outbox.Find(ctx, filter)
	if err != nil {
		return err
	}
	defer cursor.Close(ctx) //nolint:errcheck // it only read
	var letters []bson.Raw
	for cursor.Next(ctx) {
		letter, err := mongobase.Rewrite(cursor.Current, bson.D{
			{Key: "_id", Value: bson.NewObjectID()},
			{Key: "died_at", Value: now},
			{Key: "cause_class", Value: operate.WithdrawnClass},
			{Key: "cause", Value: dbapi.WithdrawnCause},
		})
		if err != nil {
			return err
		}
		if letters = append(letters, letter); cursor.RemainingBatchLength() == 0 {
			if _, err := db.Dead.InsertMany(ctx, letters); err != nil {
				return err
			}
			letters = nil
		}
	}
	return cursor.Err()
}

// removeCopies goes by [mongobase.IndexEvent].
func removeCopies(ctx context.Context, db *mongobase.DB, c dbapi.Copies) error {
	if len(c.IDs) == 0 {
		return nil
	}
	ids := make(bson.A, len(c.IDs))
	for i, id := range c.IDs {
		ids[i] = mongoapp.UUID(id)
	}
	_, err := db.Dead.DeleteMany(ctx, bson.M{
		"event_id": bson.M{"$in": ids}, "cause_class": operate.WithdrawnClass, "headers." + c.Header: bson.M{"$in": c.Values},
		"topic": bson.M{"$in": c.Topics},
	})
	return err
}
