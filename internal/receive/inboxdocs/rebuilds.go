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
		result, err := db.Rebuild.UpdateOne(ctx, bson.M{"_id": r.Consumer, "$or": bson.A{bson.M{"holder": holder}, bson.M{"revision": r.Revision}}}, bson.M{
			"$set": bson.M{"phase": r.Phase, "total": r.Total, "done": r.Done, "stuck": r.Stuck, "cause": r.Cause, "holder": r.Holder},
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
func (open Rebuilds) Add(ctx context.Context, consumer string, items []rebuilding.Item) error {
	docs := make([]itemDocument, len(items))
	for i, it := range items {
		docs[i] = itemDocument{itemID{consumer, it.Place}, it.Envelope(), it.Message.Payload}
	}
	return open.use(ctx, func(db *mongobase.DB) error {
		_, err := db.RebuildItem.InsertMany(ctx, docs)
		return err
	})
}

type erasureID struct {
	KeyHash string `bson:"key_hash"`
	Topic   string
}

// AddErasures implements [rebuilding.Tables].
func (open Rebuilds) AddErasures(ctx context.Context, erasures []rebuilding.Erasure) error {
	var writes []mongo.WriteModel
	for _, e := range erasures {
		write := mongo.NewUpdateOneModel().SetFilter(bson.M{"_id": erasureID{e.KeyHash, e.Topic}})
		writes = append(writes, write.SetUpdate(bson.M{"$set": bson.M{"erased_at": e.At}}).SetUpsert(true))
	}
	return open.use(ctx, func(db *mongobase.DB) error {
		_, err := db.Erasure.BulkWrite(ctx, writes)
		return err
	})
}

// withHashes selects erasures by ranges of the index of _id, whose documents compare field by field.
func withHashes(keyHashes []string) bson.M {
	if len(keyHashes) == 0 {
		return bson.M{}
	}
	var ranges bson.A
	for _, hash := range keyHashes {
		ranges = append(ranges, bson.M{"_id": bson.M{"$gte": erasureID{KeyHash: hash}, "$lt": erasureID{KeyHash: hash + "0"}}})
	}
	return bson.M{"$or": ranges}
}

// Erasures implements [rebuilding.Tables].
func (open Rebuilds) Erasures(ctx context.Context, keyHashes ...string) (rebuilding.Erasures, error) {
	var docs []struct {
		ID erasureID `bson:"_id"`
		At int64     `bson:"erased_at"`
	}
	err := open.use(ctx, func(db *mongobase.DB) error {
		return findAll(ctx, db.Erasure, &docs, withHashes(keyHashes))
	})
	all := rebuilding.Erasures{}
	for _, doc := range docs {
		all.Add(rebuilding.Erasure{KeyHash: doc.ID.KeyHash, Topic: doc.ID.Topic, At: doc.At})
	}
	return all, err
}
