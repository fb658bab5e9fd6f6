package mongoops

import (
	"context"
	"errors"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/historygap"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate"
)

// history implements [operate.HistoryReader], along [mongobase.IndexTime].
type history backend

// Created implements [operate.DatedHistory].
func (h history) Created(ctx context.Context) (time.Time, error) {
	return with(ctx, h.source, "version", func(db *mongobase.DB) (time.Time, error) {
		format, err := db.Format(ctx)
		return format.Outbox.Timestamp(), err
	})
}

func (h history) Deliveries(ctx context.Context, since, until time.Time, limit int) ([]operate.Delivery, error) {
	return with(ctx, h.source, "history", func(db *mongobase.DB) ([]operate.Delivery, error) {
		fields := bounded("topic", "seq", "created_at", "queued_at", "available_at", "delivered_at", "last_error")
		cursor, err := db.Delivered.Find(ctx, bson.M{"delivered_at": bson.M{"$gte": ceiling(since), "$lte": until}},
			options.Find().SetSort(bson.M{"delivered_at": -1}).SetLimit(int64(limit)).SetProjection(fields))
		topics := map[string]string{} // callers keep the list, so equal topics share one string
		return all(ctx, cursor, err, func(doc bson.Raw) operate.Delivery {
			e := mongobase.Decode(doc)
			if _, known := topics[e.Topic]; !known {
				topics[e.Topic] = e.Topic
			}
			due := e.Queued
			if e.Available.After(due) {
				due = e.Available
			}
			at := e.Ended.UnixMicro()
			return operate.Delivery{Topic: topics[e.Topic], Due: min(due.UnixMicro(), at), At: at, Dropped: e.LastError == storeapi.DroppedNote}
		})
	})
}

func (h history) Count(ctx context.Context, limit int) (int64, error) {
	return with(ctx, h.source, "history", func(db *mongobase.DB) (int64, error) {
		return db.Delivered.CountDocuments(ctx, bson.M{}, options.Count().SetLimit(int64(limit)).SetHint(mongobase.IndexTime))
	})
}

// Tallies reads only the index.
func (h history) Tallies(ctx context.Context, since time.Time) ([]operate.Tally, error) {
	return with(ctx, h.source, "history", func(db *mongobase.DB) ([]operate.Tally, error) {
		cursor, err := db.Delivered.Aggregate(ctx, bson.A{
			bson.M{"$match": bson.M{"delivered_at": bson.M{"$gte": ceiling(since)}}},
			bson.M{"$group": bson.M{
				"_id":      bson.M{"$dateTrunc": bson.M{"date": "$delivered_at", "unit": "second"}},
				"rows":     bson.M{"$sum": 1},
				"checksum": bson.M{"$sum": bson.M{"$add": bson.A{bson.M{"$tsSecond": "$seq"}, bson.M{"$tsIncrement": "$seq"}}}},
			}},
			bson.M{"$sort": bson.M{"_id": 1}},
		})
		return all(ctx, cursor, err, func(t struct {
			Second         time.Time `bson:"_id"`
			Rows, Checksum int64
		},
		) operate.Tally {
			return operate.Tally{Second: t.Second.Unix(), Rows: t.Rows, Checksum: t.Checksum}
		})
	})
}

// GapRecords implements [operate.GapReader].
func (h history) GapRecords(ctx context.Context) ([]historygap.Record, error) {
	return with(ctx, h.source, "gaps in the history", func(db *mongobase.DB) ([]historygap.Record, error) {
		records, err := mongobase.HistoryGaps(ctx, db)
		if errors.Is(err, mongo.ErrNoDocuments) { // a migration restores the document
			return nil, errors.ErrUnsupported
		}
		return records, unsupported(err)
	})
}
