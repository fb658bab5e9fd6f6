//go:build linux

package compare

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"sync/atomic"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/outbox"
)

func onMongoDB() []contestant {
	standard, noHistory := postrider("postrider-mongodb"), withoutHistory("postrider-mongodb-0s")
	standard.document, noHistory.document = postriderDocument, postriderDocument
	poller := loopOnMongoDB()
	noHistory.phases, poller.phases = []phase{drain, highest}, []phase{drain, highest}
	all := []contestant{standard, debeziumOnMongoDB(), noHistory, poller}
	for i := range all {
		all[i].database = report.MongoDB
	}
	return all
}

// postriderDocument is what the libraries write.
func postriderDocument(topic, key string, payload []byte) bson.D {
	id := outbox.NewID()
	return bson.D{
		{Key: "seq", Value: bson.Timestamp{}},
		{Key: "event_id", Value: mongobase.UUID(id)},
		{Key: "lane", Value: int32(storeapi.LaneOf(key, id))},
		{Key: "topic", Value: topic},
		{Key: "key", Value: key},
		{Key: "payload", Value: payload},
		{Key: "content_type", Value: "application/json"},
		{Key: "type", Value: "OrderPlaced"},
		{Key: "created_at", Value: time.Now()},
	}
}

func createOutbox(r *run) {
	r.check(r.database.(mongoDatabase).CreateCollection(r.t.Context(), "outbox"))
}

func loopOnMongoDB() contestant {
	c := loop()
	c.name, c.create = "loop-mongodb", createOutbox
	var count atomic.Uint64
	c.document = func(topic, key string, payload []byte) bson.D {
		var id bson.ObjectID // the driver's own counter can wrap around within a second
		binary.BigEndian.PutUint64(id[4:], count.Add(1))
		return bson.D{
			{Key: "_id", Value: id},
			{Key: "topic", Value: topic},
			{Key: "key", Value: key},
			{Key: "type", Value: "OrderPlaced"},
			{Key: "payload", Value: payload},
			{Key: "created_at", Value: time.Now()},
		}
	}
	return c
}

// debeziumOnMongoDB starts before the first backlog, because nothing on the server keeps its position.
func debeziumOnMongoDB() contestant {
	c := debezium("debezium-mongodb", func(r *run) *exec.Cmd { return embeddedEngine(r, mongoConnector(r)) })
	c.create = func(r *run) {
		createOutbox(r)
		r.startRelays()
		r.database.(mongoDatabase).awaitLastingStream()
	}
	c.document = func(topic, key string, payload []byte) bson.D {
		return bson.D{{Key: "aggregatetype", Value: topic}, {Key: "aggregateid", Value: key}, {Key: "type", Value: "OrderPlaced"}, {Key: "payload", Value: string(payload)}}
	}
	return c
}

// mongoConnector ends with the router for MongoDB, which replaces that of the common settings.
func mongoConnector(r *run) string {
	return commonSettings + fmt.Sprintf(`connector.class=io.debezium.connector.mongodb.MongoDbConnector
mongodb.connection.string=mongodb://%s/?replicaSet=rs0
capture.scope=database
capture.target=%s
capture.mode=change_streams
collection.include.list=%[2]s.outbox
transforms.outbox.type=io.debezium.connector.mongodb.transforms.outbox.MongoEventRouter
`, r.stage.mongo.Addr(), r.topic)
}

type mongoDatabase struct {
	*mongo.Database
	r *run
}

// openMongoDB creates a database with the business collections, and points the run at it.
func openMongoDB(r *run) database {
	ctx := r.t.Context()
	r.url = r.stage.mongo.Database(r.t)
	name, err := mongobase.ParseURL(r.url)
	r.check(err)
	client, err := mongo.Connect(options.Client().ApplyURI(r.url).SetMaxPoolSize(connections))
	r.check(err)
	d := mongoDatabase{client.Database(name), r}
	r.t.Cleanup(func() {
		r.check(d.Drop(context.WithoutCancel(ctx)))
		r.check(client.Disconnect(context.WithoutCancel(ctx)))
	})
	r.serverPID, r.topic = int(r.stage.mongo.Run(r.t, "admin", bson.D{{Key: "serverStatus", Value: 1}}).Lookup("pid").AsInt64()), name
	d.setEventCounts(make([]int, accounts))
	r.check(d.CreateCollection(ctx, "orders"))
	return d
}

func (d mongoDatabase) placeOrder(e *event) (committing time.Time, err error) {
	session, err := d.Client().StartSession()
	if err != nil {
		return committing, err
	}
	defer session.EndSession(d.r.t.Context())
	_, err = session.WithTransaction(d.r.t.Context(), func(ctx context.Context) (any, error) {
		var before struct{ Events int }
		err := d.Collection("account").FindOneAndUpdate(ctx, bson.M{"_id": e.Account}, bson.M{"$inc": bson.M{"balance": 10, "events": 1}}).Decode(&before)
		if e.Nth = before.Events + 1; err == nil {
			_, err = d.Collection("orders").InsertOne(ctx, bson.M{"account": e.Account, "amount": 10, "status": "placed", "created_at": time.Now()})
		}
		if err == nil {
			_, err = d.Collection("outbox").InsertOne(ctx, d.r.c.document(d.r.topic, strconv.Itoa(e.Account), e.payload()))
		}
		committing = time.Now()
		return nil, err
	})
	return committing, err
}

func (d mongoDatabase) insertEvents(keys []string, payloads [][]byte) {
	documents := make([]any, len(keys))
	for i, key := range keys {
		documents[i] = d.r.c.document(d.r.topic, key, payloads[i])
	}
	_, err := d.Collection("outbox").InsertMany(d.r.t.Context(), documents)
	d.r.check(err)
}

func (d mongoDatabase) eventCounts() (counts []int) {
	cursor, err := d.Collection("account").Find(d.r.t.Context(), bson.M{}, options.Find().SetSort(bson.M{"_id": 1}))
	d.r.check(err)
	var all []struct{ Events int }
	d.r.check(cursor.All(d.r.t.Context(), &all))
	for _, account := range all {
		counts = append(counts, account.Events)
	}
	return counts
}

// setEventCounts also creates the accounts.
func (d mongoDatabase) setEventCounts(counts []int) {
	updates := make([]mongo.WriteModel, len(counts))
	for id, n := range counts {
		updates[id] = mongo.NewUpdateOneModel().SetFilter(bson.M{"_id": id}).SetUpdate(bson.M{"$set": bson.M{"events": n}}).SetUpsert(true)
	}
	_, err := d.Collection("account").BulkWrite(d.r.t.Context(), updates)
	d.r.check(err)
}

// deleteEvents deletes ranges of ids, which costs less than lists of them.
func (d mongoDatabase) deleteEvents(deleted *atomic.Int64) {
	ctx, events := d.r.t.Context(), d.Collection("outbox")
	lastOfBatch := options.FindOne().SetSort(bson.M{"_id": 1}).SetProjection(bson.M{"_id": 1}).SetSkip(cleanupRows - 1)
	for after, more := (bson.ObjectID{}), true; more; {
		ids := bson.M{"$gt": after}
		last, err := events.FindOne(ctx, bson.M{"_id": ids}, lastOfBatch).Raw()
		if more = !errors.Is(err, mongo.ErrNoDocuments); more {
			d.r.check(err)
			after = last.Lookup("_id").ObjectID()
			ids["$lte"] = after
		}
		result, err := events.DeleteMany(ctx, bson.M{"_id": ids})
		d.r.check(err)
		deleted.Add(result.DeletedCount)
	}
}

func (d mongoDatabase) isEmpty() bool    { return !d.hasDocuments("outbox") }
func (d mongoDatabase) hasHistory() bool { return d.hasDocuments("outbox_delivered") }

func (d mongoDatabase) hasDocuments(collection string) bool {
	n, err := d.Collection(collection).CountDocuments(d.r.t.Context(), bson.M{}, options.Count().SetLimit(1))
	d.r.check(err)
	return n > 0
}

// analyze forces a checkpoint, so that no phase inherits the dirty pages of the one before it.
func (d mongoDatabase) analyze() {
	d.r.stage.mongo.Run(d.r.t, "admin", bson.D{{Key: "fsync", Value: 1}})
}

func (mongoDatabase) releaseLog() {}

// awaitLastingStream returns when one change stream of the database has stayed open for a while.
// Debezium opens and closes others as it starts, and would miss the events that are written meanwhile.
func (d mongoDatabase) awaitLastingStream() {
	const lasting = 3 * time.Second
	firstSeen := map[int64]time.Time{}
	d.r.await("Debezium to open its change stream", func() bool {
		for _, id := range d.changeStreams() {
			if firstSeen[id].IsZero() {
				firstSeen[id] = time.Now()
			}
			if time.Since(firstSeen[id]) >= lasting {
				return true
			}
		}
		return false
	})
}

// changeStreams returns the ids of their cursors.
func (d mongoDatabase) changeStreams() (ids []int64) {
	cursor, err := d.Client().Database("admin").Aggregate(d.r.t.Context(), bson.A{
		bson.M{"$currentOp": bson.M{"idleCursors": true}},
		bson.M{"$match": bson.M{"cursor.tailable": true, "ns": bson.Regex{Pattern: "^" + d.Name()}}},
	})
	d.r.check(err)
	defer cursor.Close(d.r.t.Context())
	for cursor.Next(d.r.t.Context()) {
		ids = append(ids, cursor.Current.Lookup("cursor", "cursorId").AsInt64())
	}
	return ids
}
