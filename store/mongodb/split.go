package mongodb

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/branches"
)

// # Branches
//
// A split is a transaction. Ordered writes would keep the order too, but nothing could stop a slow
// relay from inserting copies after the topic's record has changed, or take back the first copy of
// an event whose second is refused.
//
// Only writes conflict, so a split and a change of the branches both begin by writing the record.
// The transactions of one topic thus commit one after the other, and each sees all earlier ones.
// The server draws seq at the insert, so the copies of a later split lie behind those of an earlier
// one. A fetch sees a split only when a majority has it, so no failover undoes one whose copies were sent.

// splitCopies and splitBytes bound the copies of one transaction, which the server keeps in its cache.
const (
	splitCopies = 4000
	splitBytes  = 8 << 20
)

// The codes with which the server refuses a document or a transaction for its size.
const (
	codeTooLargeForCache = 388
	codeTooLargeDocument = 10334
)

var _ relay.Splitter = (*Store)(nil)

// Split implements relay.Splitter.
func (s *Store) Split(ctx context.Context, split relay.Split) ([]error, error) {
	return branches.Split(split, splitCopies, func(part relay.Split) (done int, err error) {
		err = s.db.run(ctx, "split", func(ctx context.Context, db *mongobase.DB) error {
			return db.Transact(ctx, func(ctx context.Context) (err error) {
				done, err = splitter{db}.split(ctx, &s.floorer, part)
				return err
			})
		})
		if mongobase.HasCode(err, mongobase.CodeInvalidDocument, mongobase.CodeDuplicateKey, codeTooLargeForCache, codeTooLargeDocument) {
			return 0, branches.Refused(err)
		}
		return done, err
	})
}

// splitter works in the transaction of its context. It writes only to collections in which that
// transaction has found a document, so it creates none.
type splitter struct{ db *mongobase.DB }

func recordID(topic string) mongobase.PauseID {
	return mongobase.PauseID{Kind: relay.ControlBranches, Name: topic}
}

// lockRecord is an update that always writes.
func lockRecord() bson.M { return bson.M{"$inc": bson.M{"transactions": int64(1)}} }

func (sp splitter) split(ctx context.Context, fl *floorer, part relay.Split) (done int, err error) {
	result, err := sp.db.Control.UpdateOne(ctx, bson.M{"_id": recordID(part.Topic), "reason": branches.Record(part.Branches)}, lockRecord())
	if err != nil {
		return 0, err
	}
	if result.MatchedCount == 0 {
		return 0, relay.ErrOtherBranches
	}
	if err := sp.restoreFence(ctx); err != nil {
		return 0, err
	}
	found, err := sp.read(ctx, part)
	if err != nil {
		return 0, err
	}
	var contents []bson.Raw
	if part.Rows, contents, done = chooseFound(part.Rows, found); len(part.Rows) == 0 {
		return done, nil
	}
	if _, err := sp.db.Outbox.DeleteMany(ctx, bySeq(splitIDs(part.Rows)).filter, options.DeleteMany().SetHint(mongobase.IndexSeq)); err != nil {
		return 0, err
	}
	if err := sp.checkOrder(ctx, fl, part); err != nil {
		return 0, err
	}
	return done, sp.insertCopies(ctx, part, contents)
}

func splitIDs(rows []relay.SplitRow) []relay.RowID {
	ids := make([]relay.RowID, len(rows))
	for i, row := range rows {
		ids[i] = row.ID
	}
	return ids
}

// read returns what the copies of each row have in common.
func (sp splitter) read(ctx context.Context, part relay.Split) (map[relay.Ref]bson.Raw, error) {
	found := make(map[relay.Ref]bson.Raw, len(part.Rows))
	var failed error
	cursor, err := sp.db.Outbox.Find(ctx, and(bySeq(splitIDs(part.Rows)).filter, bson.M{"topic": part.Topic}),
		options.Find().SetHint(mongobase.IndexSeq).SetBatchSize(wholeBatch))
	err = each(ctx, cursor, err, func(doc bson.Raw) bool {
		e := mongobase.Decode(doc)
		if e.Available.After(e.Queued) {
			e.Queued = e.Available
		}
		// Without these two fields, a copy would take its times from its new seq.
		times := bson.D{{Key: "created_at", Value: e.Created}, {Key: "queued_at", Value: e.Queued}}
		found[relay.Ref{ID: e.ID, EventID: e.EventID, Generation: e.Generation}], failed = mongobase.Rewrite(doc, times,
			"_id", "seq", "topic", "held", "retry_at", "attempts", "last_error", "scheduled")
		return failed == nil
	})
	if err != nil {
		return nil, err
	}
	return found, failed
}

// chooseFound looks at as many rows as one transaction may copy. It returns those that were found,
// and how many it has looked at.
func chooseFound(rows []relay.SplitRow, found map[relay.Ref]bson.Raw) (chosen []relay.SplitRow, contents []bson.Raw, looked int) {
	var bytes int
	for i, row := range rows {
		content, ok := found[relay.Ref{ID: row.ID, EventID: row.EventID, Generation: row.Generation}]
		if !ok {
			continue
		}
		if bytes += len(content) * len(row.Branches); bytes > splitBytes && len(chosen) > 0 {
			return chosen, contents, i
		}
		chosen, contents = append(chosen, row), append(contents, content)
	}
	return chosen, contents, len(rows)
}

// insertCopies inserts in order, and in pieces, because the driver holds each several times in memory.
// Its own command spares the driver's work on each document.
func (sp splitter) insertCopies(ctx context.Context, part relay.Split, contents []bson.Raw) error {
	var piece []copyOf
	var bytes int
	flush := func() error {
		docs := array(piece, func(dst []byte, key string, c copyOf) []byte { return c.appendTo(dst, key) })
		piece, bytes = piece[:0], 0
		return sp.db.RunCommand(ctx, bson.D{{Key: "insert", Value: sp.db.Outbox.Name()}, {Key: "documents", Value: docs}}).Err()
	}
	for _, copies := range branches.ByBranch(part) {
		for _, i := range copies.Rows {
			if len(piece) > 0 && bytes+len(contents[i]) > splitBytes/4 { // the largest event fills a command by itself
				if err := flush(); err != nil {
					return err
				}
			}
			piece, bytes = append(piece, copyOf{contents[i], copies.Topic}), bytes+len(contents[i])
		}
	}
	return flush()
}

// copyOf is the copy of a result of [splitter.read] for one stored topic.
type copyOf struct {
	content bson.Raw
	topic   string
}

func (c copyOf) appendTo(dst []byte, key string) []byte {
	start, dst := bsoncore.AppendDocumentElementStart(dst, key)
	dst = bsoncore.AppendObjectIDElement(dst, "_id", bson.NewObjectID())
	dst = bsoncore.AppendTimestampElement(dst, "seq", 0, 0) // the server fills it in
	dst = bsoncore.AppendStringElement(dst, "topic", c.topic)
	dst, _ = bsoncore.AppendDocumentEnd(append(dst, c.content[4:len(c.content)-1]...), start) // start is valid
	return dst
}

// SetBranches implements relay.Splitter.
func (s *Store) SetBranches(ctx context.Context, topic string, names []string) (waiting []string, err error) {
	err = s.db.run(ctx, "record branches", func(ctx context.Context, db *mongobase.DB) error {
		sp := splitter{db}
		moves, err := sp.movesFence(ctx, names)
		if err != nil {
			return err
		}
		return db.Into(ctx, db.Control, func(control mongobase.Existing) error {
			return db.Transact(ctx, func(ctx context.Context) (err error) {
				if waiting, err = sp.setBranches(ctx, control, topic, names); err != nil || len(waiting) > 0 || !moves {
					return err
				}
				return sp.moveFence(ctx)
			})
		})
	})
	if err != nil {
		return nil, err
	}
	return waiting, nil
}

func (sp splitter) setBranches(ctx context.Context, control mongobase.Existing, topic string, names []string) (waiting []string, err error) {
	// Where there is no record to write, an empty one stands in until it is filled or removed.
	record := bson.M{"_id": recordID(topic)}
	lock, err := control.UpdateOne(ctx, record, lockRecord(), options.UpdateOne().SetUpsert(true))
	if err != nil {
		return nil, err
	}
	doc, err := sp.db.Control.FindOne(ctx, record).Raw()
	if err != nil {
		return nil, err
	}
	reason, _ := doc.Lookup("reason").StringValueOK()
	if branches.NeedsDrain(reason, names) {
		stored, err := sp.topicsOfCopies(ctx, topic)
		if err != nil {
			return nil, err
		}
		waiting = branches.Others(topic, names, stored)
	}
	switch {
	case len(waiting) > 0 && lock.UpsertedCount > 0:
		_, err = sp.db.Control.DeleteOne(ctx, record)
	case len(waiting) > 0:
	case len(names) == 0:
		guard := bson.M{"_id": mongobase.PauseID{Kind: "topic", Name: topic}, "by": relay.GuardAuthor}
		_, err = sp.db.Control.DeleteMany(ctx, bson.M{"$or": bson.A{record, guard}})
	case reason != branches.Record(names):
		_, err = sp.db.Control.UpdateOne(ctx, record, bson.M{
			"$set": bson.M{"by": relay.GuardAuthor, "reason": branches.Record(names)}, "$currentDate": bson.M{"since": true},
		})
	}
	return waiting, err
}

// topicsOfCopies lists the topics that have ready or held copies of a topic, with one descent for each.
func (sp splitter) topicsOfCopies(ctx context.Context, topic string) (stored []string, err error) {
	for index, rows := range map[string]bson.M{mongobase.IndexHot: mongobase.Hot(), mongobase.IndexHeld: mongobase.Held()} {
		for above, below := branches.Range(topic); ; {
			next := query{index: index, filter: and(rows, bson.M{"topic": bson.M{"$gt": above, "$lt": below}}), limit: 1}
			found, err := next.fields(ctx, sp.db, "topic")
			if err != nil {
				return nil, err
			}
			if len(found) == 0 || found[0].Topic == "" { // a malformed topic is read as empty
				break
			}
			above = found[0].Topic
			stored = append(stored, above)
		}
	}
	return stored, nil
}

// withoutGuards is the filter that leaves out the pauses which only earlier releases obey.
func withoutGuards() bson.M {
	return bson.M{"$nor": bson.A{bson.M{"_id.kind": "topic", "by": relay.GuardAuthor}}}
}

// noteDropped gives dropped events their note in the history. It comes between their copy and their
// removal, so a repeated settlement makes up for an interrupted one.
func noteDropped(ctx context.Context, db *mongobase.DB, refs []relay.Ref) error {
	note := bson.M{"$set": bson.M{"last_error": relay.DroppedNote}}
	for _, filter := range named(refs) {
		if _, err := db.Delivered.UpdateMany(ctx, filter, note, options.UpdateMany().SetHint(mongobase.IndexEvent)); err != nil {
			return err
		}
	}
	return nil
}
