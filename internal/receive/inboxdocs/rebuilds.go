package inboxdocs

import (
	"context"
	"errors"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/receive/rebuilding"
)

// Rebuilds implements [rebuilding.Tables] on the database that it returns. It needs no transaction.
type Rebuilds func(context.Context) (*mongobase.DB, error)

// Rebuilds returns the store of a Go consumer's rebuilds.
func (d *database) Rebuilds() rebuilding.Store {
	return Rebuilds(func(ctx context.Context) (*mongobase.DB, error) {
		db, err := d.source(ctx)
		if err != nil {
			return nil, err
		}
		return mongobase.On(db, d.cfg.Inbox.Names), nil
	})
}

const unauthorized = 13

func (open Rebuilds) use(ctx context.Context, do func(*mongobase.DB) error) error {
	db, err := open(ctx)
	if err == nil {
		err = do(db)
	}
	switch {
	case errors.Is(err, mongo.ErrNoDocuments):
		return nil
	case mongobase.HasCode(err, unauthorized, atlasError):
		return fmt.Errorf("%w: %w", rebuilding.ErrNoAccess, mongoapp.Conceal(err))
	}
	return mongoapp.Conceal(err)
}

// atlasError is how the shared tiers of Atlas refuse an action.
const atlasError = 8000

// Record implements [rebuilding.Store].
func (open Rebuilds) Record(ctx context.Context, consumer string) (r rebuilding.Record, err error) {
	err = open.use(ctx, func(db *mongobase.DB) error { return db.Rebuild.FindOne(ctx, bson.M{"_id": consumer}).Decode(&r) })
	return r, err
}

// Update implements [rebuilding.Store].
func (open Rebuilds) Update(ctx context.Context, holder string, r rebuilding.Record) (held bool, err error) {
	err = open.use(ctx, func(db *mongobase.DB) error {
		set := bson.M{"phase": r.Phase, "concurrency": r.Concurrency, "total": r.Total, "done": r.Done, "stuck": r.Stuck, "holder": r.Holder}
		if r.Phase != rebuilding.Holding {
			set["cause"] = r.Cause
		}
		result, err := db.Rebuild.UpdateOne(ctx, bson.M{"_id": r.Consumer, "$or": bson.A{bson.M{"holder": holder}, bson.M{"revision": r.Revision}}}, bson.M{
			"$set": set,
			"$inc": bson.M{"revision": 1},
		})
		held = err == nil && result.MatchedCount > 0
		return err
	})
	return held, err
}

// Delete implements [rebuilding.Store].
func (open Rebuilds) Delete(ctx context.Context, consumer, holder string) error {
	return open.use(ctx, func(db *mongobase.DB) error {
		_, err := db.Rebuild.DeleteOne(ctx, bson.M{"_id": consumer, "holder": holder})
		return err
	})
}

// Signal implements [rebuilding.Store].
func (open Rebuilds) Signal(ctx context.Context, consumer string) error {
	return open.use(ctx, func(db *mongobase.DB) error {
		_, err := db.Rebuild.UpdateOne(ctx, bson.M{"_id": consumer}, bson.M{"$inc": bson.M{"signals": 1}})
		return err
	})
}

// Object implements [rebuilding.Store].
func (open Rebuilds) Object(ctx context.Context, r rebuilding.Record) error {
	return open.use(ctx, func(db *mongobase.DB) error {
		_, err := db.Rebuild.UpdateOne(ctx, bson.M{"_id": r.Consumer, "started_at": r.Started, "phase": rebuilding.Holding}, bson.M{"$set": bson.M{"cause": r.Cause}})
		return err
	})
}

type itemID struct {
	Consumer string
	Place    int64
}

type itemDocument struct {
	ID       itemID `bson:"_id"`
	Envelope string
	Payload  []byte
}

func byPlaces(consumer string, from, to int64) bson.M {
	return bson.M{"_id": bson.M{"$gte": itemID{consumer, from}, "$lte": itemID{consumer, to}}}
}

// Next implements [rebuilding.Store].
func (open Rebuilds) Next(ctx context.Context, consumer string, after int64, limit int) (items []rebuilding.Item, err error) {
	var docs []itemDocument
	err = open.use(ctx, func(db *mongobase.DB) error {
		return findAll(ctx, db.RebuildItem, &docs, byPlaces(consumer, after+1, rebuilding.End), options.Find().SetSort(bson.M{"_id": 1}).SetLimit(int64(limit)))
	})
	for _, doc := range docs {
		item, err := rebuilding.OpenEnvelope(doc.ID.Place, doc.Envelope, doc.Payload)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, err
}

// Remove implements [rebuilding.Store].
func (open Rebuilds) Remove(ctx context.Context, consumer string, from, to int64) error {
	return open.use(ctx, func(db *mongobase.DB) error {
		_, err := db.RebuildItem.DeleteMany(ctx, byPlaces(consumer, from, to))
		return err
	})
}

// Create implements [rebuilding.Tables].
func (open Rebuilds) Create(ctx context.Context, r rebuilding.Record) (created bool, err error) {
	err = open.use(ctx, func(db *mongobase.DB) error {
		_, err := db.Rebuild.InsertOne(ctx, r)
		if created = err == nil; mongo.IsDuplicateKeyError(err) {
			return nil
		}
		return err
	})
	return created, err
}

// Records implements [rebuilding.Tables].
func (open Rebuilds) Records(ctx context.Context) (all []rebuilding.Record, err error) {
	err = open.use(ctx, func(db *mongobase.DB) error {
		return findAll(ctx, db.Rebuild, &all, bson.M{}, options.Find().SetSort(bson.M{"_id": 1}))
	})
	return all, err
}

// Add implements [rebuilding.Tables].
func (open Rebuilds) Add(ctx context.Context, consumer string, items []rebuilding.StoredItem) error {
	docs := make([]itemDocument, len(items))
	for i, it := range items {
		docs[i] = itemDocument{itemID{consumer, it.Place}, it.Envelope, it.Payload}
	}
	return open.use(ctx, func(db *mongobase.DB) error {
		_, err := db.RebuildItem.InsertMany(ctx, docs)
		return err
	})
}

type forgottenDocument struct {
	ID  itemID               `bson:"_id"`
	Row rebuilding.Forgotten `bson:",inline"`
}

// AddForgotten implements [rebuilding.Tables].
func (open Rebuilds) AddForgotten(ctx context.Context, consumer string, rows []rebuilding.Forgotten) error {
	docs := make([]forgottenDocument, len(rows))
	for i, f := range rows {
		docs[i] = forgottenDocument{itemID{consumer, f.Place}, f}
	}
	return open.use(ctx, func(db *mongobase.DB) error {
		_, err := db.RebuildInbox.InsertMany(ctx, docs)
		return err
	})
}

// NextForgotten implements [rebuilding.Tables].
func (open Rebuilds) NextForgotten(ctx context.Context, consumer string, after int64) (rows []rebuilding.Forgotten, err error) {
	var docs []forgottenDocument
	err = open.use(ctx, func(db *mongobase.DB) error {
		page := options.Find().SetSort(bson.M{"_id": 1}).SetLimit(rebuilding.BatchItems)
		return findAll(ctx, db.RebuildInbox, &docs, byPlaces(consumer, after+1, rebuilding.End), page)
	})
	for _, doc := range docs {
		doc.Row.Place = doc.ID.Place
		rows = append(rows, doc.Row)
	}
	return rows, err
}

// RemoveForgotten implements [rebuilding.Store].
func (open Rebuilds) RemoveForgotten(ctx context.Context, consumer string, from, to int64) error {
	return open.use(ctx, func(db *mongobase.DB) error {
		_, err := db.RebuildInbox.DeleteMany(ctx, byPlaces(consumer, from, to))
		return err
	})
}

// SaveLast implements [rebuilding.Tables].
func (open Rebuilds) SaveLast(ctx context.Context, l rebuilding.Last) error {
	id := bson.D{{Key: "consumer", Value: l.Consumer}, {Key: "handler", Value: l.Handler}}
	return open.use(ctx, func(db *mongobase.DB) error {
		_, err := db.RebuildLast.ReplaceOne(ctx, bson.M{"_id": id}, l, options.Replace().SetUpsert(true))
		return err
	})
}

// Last implements [rebuilding.Tables].
func (open Rebuilds) Last(ctx context.Context) (all []rebuilding.Last, err error) {
	err = open.use(ctx, func(db *mongobase.DB) error {
		return findAll(ctx, db.RebuildLast, &all, bson.M{}, options.Find().SetSort(bson.M{"_id": 1}))
	})
	return all, err
}
