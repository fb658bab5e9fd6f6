package mongodb

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/xslices"
)

// query is a read of the outbox along one index, in the order of that index. Every query names
// its index, so a collection that has lost its indexes gives an error instead of a full scan.
type query struct {
	index  string
	filter bson.M
	limit  int // 0 for none
}

var orders = map[string]bson.D{
	mongobase.IndexSeq:      mongobase.Ascending("seq"),
	mongobase.IndexHot:      mongobase.Ascending("topic", "seq"),
	mongobase.IndexHeld:     mongobase.Ascending("topic", "key", "seq"),
	mongobase.IndexRetry:    mongobase.Ascending("retry_at"),
	mongobase.IndexUnsorted: mongobase.Ascending("available_at", "seq"),
	mongobase.IndexParked:   mongobase.Ascending("available_at", "seq"),
}

// wholeBatch lets a reply be as large as the server allows. The first would have 101 documents.
const wholeBatch = 1 << 30

func (q query) options() *options.FindOptionsBuilder {
	o := options.Find().SetHint(q.index).SetSort(orders[q.index]).SetBatchSize(wholeBatch)
	if q.limit > 0 {
		o.SetLimit(int64(q.limit))
	}
	return o
}

// stages returns the query as a pipeline.
func (q query) stages() bson.A {
	pipeline := bson.A{bson.M{"$match": q.filter}, bson.M{"$sort": orders[q.index]}}
	if q.limit > 0 {
		pipeline = append(pipeline, bson.M{"$limit": q.limit})
	}
	return pipeline
}

// aggregate runs a pipeline that begins with the stages of the query.
func (q query) aggregate(ctx context.Context, db *mongobase.DB, pipeline bson.A) (*mongo.Cursor, error) {
	return db.Outbox.Aggregate(ctx, pipeline, options.Aggregate().SetHint(q.index).SetBatchSize(wholeBatch))
}

// union returns the stage that adds the results of another pipeline, which saves a round trip. It
// takes no hint, so a query's order has to select its index.
func union(collection string, stages ...any) bson.M {
	return bson.M{"$unionWith": bson.M{"coll": collection, "pipeline": stages}}
}

// fields returns some fields of the documents.
func (q query) fields(ctx context.Context, db *mongobase.DB, names ...string) ([]mongobase.Event, error) {
	return decodeAll(ctx, db, q.filter, q.options(), names...)
}

func decodeAll(ctx context.Context, db *mongobase.DB, filter bson.M, o *options.FindOptionsBuilder, names ...string) ([]mongobase.Event, error) {
	cursor, err := db.Outbox.Find(ctx, filter, o.SetProjection(append(mongobase.Ascending(names...), bson.E{Key: "_id", Value: 0})))
	return collect(ctx, cursor, err, mongobase.Decode)
}

// exists reports whether the query finds a document.
func (q query) exists(ctx context.Context, db *mongobase.DB) (bool, error) {
	q.limit = 1
	found, err := q.fields(ctx, db, "seq")
	return len(found) > 0, err
}

// maxDocument is the size of MongoDB's largest document.
const maxDocument = 16 << 20

// load calls take for each whole event of q and then of the other queries, until it returns false.
// It returns a [*brokenError] if it has met documents that the relay could not settle.
func (q query) load(ctx context.Context, db *mongobase.DB, take func(*storeapi.Row) bool, others ...query) error {
	var (
		cursor *mongo.Cursor
		err    error
		broken brokenError
	)
	limit := storeapi.LimitsOf(ctx).RowBytes
	if limit >= maxDocument && len(others) == 0 {
		cursor, err = db.Outbox.Find(ctx, q.filter, q.options())
	} else {
		pipeline := q.stages()
		for _, other := range others {
			pipeline = append(pipeline, union(db.Outbox.Name(), other.stages()...))
		}
		if limit < maxDocument {
			pipeline = append(pipeline, withoutLargeParts(limit))
		}
		cursor, err = q.aggregate(ctx, db, pipeline)
	}
	err = each(ctx, cursor, err, func(doc bson.Raw) bool {
		e, size := mongobase.Decode(doc), int64(len(doc))
		e.Verify()
		if limit < maxDocument {
			largest, _ := doc.Lookup("largest").AsInt64OK()
			size, _ = doc.Lookup("size").AsInt64OK()
			limits.Unload(&e.Row, largest, limit)
		}
		if broken.note(doc, &e, size) {
			return broken.bytes < copyBytes
		}
		return take(&e.Row)
	})
	if err == nil && len(broken.repairs) > 0 {
		return &broken
	}
	return err
}

// withoutLargeParts returns the stage that measures each document and its largest part, and leaves
// the parts out if that one is above limit.
func withoutLargeParts(limit int64) bson.M {
	var sizes bson.A
	parts := bson.M{}
	for name, measure := range map[string]string{"payload": "$binarySize", "type": "$binarySize", "content_type": "$binarySize", "headers": "$bsonSize"} {
		types := bson.A{"string", "binData"}
		if name == "headers" {
			types = bson.A{"object"}
		}
		measurable := bson.M{"$in": bson.A{bson.M{"$type": "$" + name}, types}}
		size := bson.M{"$cond": bson.A{measurable, bson.M{measure: "$" + name}, 0}}
		sizes = append(sizes, size)
		parts[name] = bson.M{"$cond": bson.A{bson.M{"$gt": bson.A{size, limit}}, "$$REMOVE", "$" + name}}
	}
	parts["largest"], parts["size"] = bson.M{"$max": sizes}, bson.M{"$bsonSize": "$$ROOT"}
	return bson.M{"$set": parts}
}

// each calls f for the documents of a query's result until f returns false. A document is valid
// only during its call.
func each(ctx context.Context, cursor *mongo.Cursor, err error, f func(bson.Raw) bool) error {
	if err != nil {
		return err
	}
	defer cursor.Close(ctx) //nolint:errcheck // the server drops a forgotten cursor
	for cursor.Next(ctx) {
		if !f(cursor.Current) {
			break
		}
	}
	return cursor.Err()
}

// collect returns what decode makes of each document of a cursor.
func collect[T any](ctx context.Context, cursor *mongo.Cursor, err error, decode func(bson.Raw) T) (all []T, _ error) {
	err = each(ctx, cursor, err, func(doc bson.Raw) bool {
		all = append(all, decode(doc))
		return true
	})
	return all, err
}

// and returns a filter with the conditions of both. They must be on different fields.
func and(base, more bson.M) bson.M {
	both := make(bson.M, len(base)+len(more))
	maps.Copy(both, base)
	maps.Copy(both, more)
	return both
}

// ready matches the events that are neither held nor scheduled.
func ready() bson.M {
	filter := mongobase.Hot()
	filter["$nor"] = bson.A{mongobase.Unpromoted()}
	return filter
}

// keysPerQuery keeps a list of the longest keys well below the 16 MiB of a command.
const keysPerQuery = 4000

// among matches the given keys, and possibly other pairs of their topics and keys.
func among(keys []storeapi.Key) bson.M {
	topics, names := make([]string, len(keys)), make([]string, len(keys))
	for i, k := range keys {
		topics[i], names[i] = k.Topic, k.Key
	}
	return bson.M{"topic": bson.M{"$in": slices.Compact(topics)}, "key": bson.M{"$in": names}}
}

// array encodes a long list without reflection.
func array[T any](items []T, appendElement func(dst []byte, key string, item T) []byte) bson.RawValue {
	start, out := bsoncore.AppendArrayStart(make([]byte, 0, 16*len(items)+8))
	for i, item := range items {
		out = appendElement(out, strconv.Itoa(i), item)
	}
	out, _ = bsoncore.AppendArrayEnd(out, start) // start is valid
	return bson.RawValue{Type: bson.TypeArray, Value: out}
}

// seqs returns the values of seq for a condition $in or $nin.
func seqs(ids []storeapi.RowID) bson.RawValue {
	return array(ids, func(dst []byte, key string, id storeapi.RowID) []byte {
		seq := mongobase.SeqOf(id)
		return bsoncore.AppendTimestampElement(dst, key, seq.T, seq.I)
	})
}

func bySeq(ids []storeapi.RowID) query {
	return query{index: mongobase.IndexSeq, filter: bson.M{"seq": bson.M{"$in": seqs(ids)}}}
}

func laneList(lanes driver.Lanes) []int32 {
	return xslices.Map(lanes.List(), func(lane uint8) int32 { return int32(lane) })
}

// clean makes a text that the validator accepts.
func clean(text string) string { return errclass.CleanText(text, mongobase.MaxCause) }
