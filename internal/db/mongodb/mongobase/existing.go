package mongobase

import (
	"context"
	"errors"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/xoptions"
)

// # Writes that create no collection
//
// An insert or an upsert creates a missing collection, without its options. "mongorestore --drop"
// aborts if that happens between its drop and its create. A relay's writes therefore carry the
// UUID of their collection, and the server refuses them once that collection is gone.
// So the relays can keep running during such a restore, but must be stopped for one without --drop.

// ErrNoCollection is returned by [DB.Into] for a collection that does not exist.
var ErrNoCollection = errors.New("not found")

// Existing writes to one incarnation of a collection.
type Existing struct {
	collection *mongo.Collection
	fields     bson.D // added to each command
}

// commandFields is the driver's option for fields that its API lacks.
const commandFields = "addCommandFields"

// Insert inserts documents in any order.
func (e Existing) Insert(ctx context.Context, docs []any) error {
	o := options.InsertMany().SetOrdered(false)
	if err := xoptions.SetInternalInsertManyOptions(o, commandFields, e.fields); err != nil {
		return err
	}
	_, err := e.collection.InsertMany(ctx, docs, o)
	return err
}

// InsertArray is Insert for an array of documents that have an _id and fit into one command. It
// spares the driver's work on each document, and fails with a [mongo.WriteException].
func (e Existing) InsertArray(ctx context.Context, docs bson.RawValue) error {
	return e.collection.Database().RunCommand(ctx, append(bson.D{
		{Key: "insert", Value: e.collection.Name()},
		{Key: "documents", Value: docs},
		{Key: "ordered", Value: false},
		{Key: "writeConcern", Value: bson.D{{Key: "w", Value: "majority"}, {Key: "j", Value: true}}},
	}, e.fields...)).Err()
}

// UpdateOne is the collection's method of that name.
func (e Existing) UpdateOne(ctx context.Context, filter, update any, o *options.UpdateOneOptionsBuilder) (*mongo.UpdateResult, error) {
	if err := xoptions.SetInternalUpdateOneOptions(o, commandFields, e.fields); err != nil {
		return nil, err
	}
	return e.collection.UpdateOne(ctx, filter, update, o)
}

// Into calls write with the present incarnation of a collection, and again if the one that it
// remembered has been replaced. ctx must not be that of a transaction.
func (db *DB) Into(ctx context.Context, c *mongo.Collection, write func(Existing) error) error {
	if fields, ok := db.incarnations.Load(c.Name()); ok {
		if err := write(Existing{c, fields.(bson.D)}); !HasCode(err, codeOtherCollection) {
			return err
		}
		db.incarnations.Delete(c.Name())
	}
	found, err := db.ListCollectionSpecifications(ctx, bson.M{"name": c.Name()})
	if err != nil {
		return err
	}
	if len(found) == 0 {
		return fmt.Errorf("collection %q: %w", c.Name(), ErrNoCollection)
	}
	var fields bson.D
	if uuid := found[0].UUID; uuid != nil {
		fields = bson.D{{Key: "collectionUUID", Value: *uuid}}
	}
	if err = write(Existing{c, fields}); HasCode(err, codeAtlas) { // its shared tiers do not promise to know the field
		fields = nil
		err = write(Existing{c, nil})
	}
	if err == nil {
		db.incarnations.Store(c.Name(), fields)
	}
	return err
}

// Upsert updates or inserts a document of a collection that exists.
func (db *DB) Upsert(ctx context.Context, c *mongo.Collection, id, update any) error {
	return db.Into(ctx, c, func(e Existing) error {
		_, err := e.UpdateOne(ctx, bson.M{"_id": id}, update, options.UpdateOne().SetUpsert(true))
		return err
	})
}
