package mongobase

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
)

// # The change stream of an outbox
//
// The stream is read with plain commands, because the driver's ChangeStream resumes after an
// error, also on a restored server, and stays with a member that is no longer the primary. Here
// each request goes to the present primary, where any other member's cursor is unknown. The driver
// also leaves its cursor on the server if a request is cancelled.

const (
	// LargestChange is the most that [ChangeQuery].Largest can be.
	LargestChange = 1 << 20
	// ChangesPerReply bounds a reply, as does the server's limit of 16 MiB.
	ChangesPerReply = 1000
	// fullReply is a size that a reply exceeds if that limit has cut it.
	fullReply = 16<<20 - 4*LargestChange
)

// ChangeStreamHint is the remedy for a change stream that the server has refused.
const ChangeStreamHint = `the user needs the action changeStream on the outbox: run "postrider grants"`

// PlacingFields are the fields that decide whether an event is ready, and where it lies.
func PlacingFields() []string { return []string{"seq", "topic", "available_at", "held", "scheduled"} }

// ChangeQuery says what a stream of [Changes] reports.
type ChangeQuery struct {
	// Since is the cluster time of the first change. Zero is the present.
	Since bson.Timestamp
	// Largest is the size above which a document is reported with only seq and held.
	Largest int64
	// WakeUps asks only for the kinds of the changes, without updates, replacements and pauses.
	WakeUps bool
}

// Changes is a change stream. It reports what a majority has committed, in commit order: the
// creation of the outbox, the inserts, updates and replacements in it, the deletes that are part of
// a transaction, and any change of the pauses if SeesPauses is set. Of an update, it reports only
// [PlacingFields]. It is not safe for concurrent use.
type Changes struct {
	// SeesPauses says that the user may watch the whole database.
	SeesPauses bool

	db         *DB
	session    *mongo.Session
	cursor     int64
	collection string // of the cursor
}

// ChangeBatch is one reply.
type ChangeBatch struct {
	Changes []bson.Raw
	// Complete says that the server has read to the end of its oplog. Otherwise the last
	// transaction may continue in the next batch.
	Complete bool
	// Token is the resume token of the position up to which the server has read.
	Token bson.Raw
}

// OpenChanges opens the stream of the database, or that of the outbox if the server refuses it.
func OpenChanges(ctx context.Context, db *DB, q ChangeQuery) (*Changes, error) {
	if err := RequireStreams(ctx, db); err != nil {
		return nil, err
	}
	session, err := db.Client().StartSession(options.Session().SetCausalConsistency(false))
	if err != nil {
		return nil, err
	}
	c := &Changes{db: db, session: session, SeesPauses: !q.WakeUps}
	if err = c.open(ctx, q); c.SeesPauses && Code(err) != 0 {
		c.SeesPauses = false
		err = c.open(ctx, q)
	}
	if err == nil {
		return c, nil
	}
	session.EndSession(ctx)
	if HasCode(err, CodeUnauthorized) {
		err = errclass.Hint(err, ChangeStreamHint)
	}
	return nil, err
}

// stages returns the filter and the projection of a stream.
func (c *Changes) stages(q ChangeQuery) (filter, fields bson.M) {
	oneOf := func(names ...string) bson.M { return bson.M{"$in": names} }
	if q.WakeUps {
		return bson.M{"operationType": oneOf("insert", "drop", "rename")}, bson.M{"operationType": 1}
	}
	filter = bson.M{"$or": bson.A{
		bson.M{"operationType": oneOf("insert", "update", "replace", "create", "drop", "rename")},
		bson.M{"operationType": "delete", "txnNumber": bson.M{"$exists": true}},
	}}
	if outbox, control := c.db.Outbox.Name(), c.db.Control.Name(); c.SeesPauses {
		filter["ns.coll"] = outbox
		// Each split locks its topic's record with an update of this field, which changes no pause.
		pauses := bson.M{"ns.coll": control, "updateDescription.updatedFields.transactions": bson.M{"$exists": false}}
		filter = bson.M{"$or": bson.A{filter, pauses, bson.M{"operationType": "rename", "to.coll": oneOf(outbox, control)}}}
	}
	fields = bson.M{
		"operationType": 1, "clusterTime": 1, "wallTime": 1, "ns.coll": 1, "updateDescription.removedFields": 1,
		"fullDocument": bson.M{"$cond": bson.A{
			bson.M{"$gt": bson.A{bson.M{"$bsonSize": "$fullDocument"}, min(q.Largest, LargestChange)}},
			bson.M{"seq": "$fullDocument.seq", "held": "$fullDocument.held"},
			"$fullDocument",
		}},
	}
	for _, name := range PlacingFields() {
		fields["updateDescription.updatedFields."+name] = 1
	}
	return filter, fields
}

func (c *Changes) open(ctx context.Context, q ChangeQuery) error {
	var target any = c.db.Outbox.Name()
	if c.SeesPauses {
		target = 1 // the database
	}
	start := bson.M{}
	if !q.WakeUps { // a stream can begin between the drop and the create of a restore
		start["showExpandedEvents"] = true
	}
	if !q.Since.IsZero() {
		start["startAtOperationTime"] = q.Since
	}
	filter, fields := c.stages(q)
	reply, err := c.run(ctx, bson.D{
		{Key: "aggregate", Value: target},
		{Key: "pipeline", Value: bson.A{bson.M{"$changeStream": start}, bson.M{"$match": filter}, bson.M{"$project": fields}}},
		{Key: "cursor", Value: bson.M{"batchSize": 0}},
	})
	if err != nil {
		return err
	}
	namespace, _ := reply.Lookup("cursor", "ns").StringValueOK()
	_, c.collection, _ = strings.Cut(namespace, ".")
	c.cursor, _ = reply.Lookup("cursor", "id").Int64OK()
	return nil
}

func (c *Changes) run(ctx context.Context, command bson.D) (bson.Raw, error) {
	return c.db.RunCommand(mongo.NewSessionContext(ctx, c.session), command).Raw()
}

// ErrStreamEnded is the error of a change stream whose collection is gone.
var ErrStreamEnded = errors.New("the collection was dropped or renamed")

// Next returns the next changes. The server holds back an empty batch for the given time.
func (c *Changes) Next(ctx context.Context, wait time.Duration) (ChangeBatch, error) {
	// The driver would send a deadline as a second maxTimeMS.
	undated, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	reply, err := c.run(undated, bson.D{
		{Key: "getMore", Value: c.cursor},
		{Key: "collection", Value: c.collection},
		{Key: "batchSize", Value: ChangesPerReply},
		{Key: "maxTimeMS", Value: wait.Milliseconds()},
	})
	if err != nil {
		return ChangeBatch{}, cmp.Or(ctx.Err(), err)
	}
	cursor, _ := reply.Lookup("cursor").DocumentOK()
	if c.cursor, _ = cursor.Lookup("id").Int64OK(); c.cursor == 0 {
		return ChangeBatch{}, ErrStreamEnded
	}
	list, _ := cursor.Lookup("nextBatch").ArrayOK()
	values, err := list.Values()
	if err != nil {
		return ChangeBatch{}, err
	}
	batch := ChangeBatch{Changes: make([]bson.Raw, len(values)), Complete: len(values) < ChangesPerReply && len(reply) < fullReply}
	batch.Token, _ = cursor.Lookup("postBatchResumeToken").DocumentOK()
	for i, v := range values {
		batch.Changes[i], _ = v.DocumentOK()
		if kind, _ := batch.Changes[i].Lookup("operationType").StringValueOK(); kind == "drop" || kind == "rename" {
			return ChangeBatch{}, ErrStreamEnded // the stream of a database would go on
		}
	}
	return batch, nil
}

// Close ends the stream, also after ctx has ended. A cancelled request has closed its connection, so
// this may need a new one. It goes on in the background if that takes more than a moment. The server
// drops a forgotten cursor.
func (c *Changes) Close(ctx context.Context) {
	ctx, done := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	go func() {
		defer done()
		if c.cursor != 0 {
			_, _ = c.run(ctx, bson.D{{Key: "killCursors", Value: c.collection}, {Key: "cursors", Value: bson.A{c.cursor}}})
		}
		c.session.EndSession(ctx)
	}()
	xtime.Sleep(ctx, 250*time.Millisecond)
}
