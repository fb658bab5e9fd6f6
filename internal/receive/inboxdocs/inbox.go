// Package inboxdocs keeps a consumer's records in MongoDB: applied events, versions of
// subjects, dead letters and crash counts. The libraries of all languages share the documents.
//
// A failed write aborts a MongoDB transaction, so nothing here may run into a duplicate key:
// every record is created by an upsert. Of two transactions that write the same record, the
// second does not wait. It fails at once with a write conflict, and is repeated.
package inboxdocs

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// Inbox is [inbox.Inbox] for MongoDB. It is safe for concurrent use.
type Inbox struct {
	name     string
	versions inbox.Versions
	presence mongoapp.Presence
}

// New checks a configuration and returns its inbox.
func New(cfg inbox.Config) (*Inbox, error) {
	names, err := mongoapp.Names(cfg.Names)
	if err != nil {
		return nil, err
	}
	switch cfg.Versions {
	case inbox.VersionsIgnored, inbox.VersionsSkipStale, inbox.VersionsInSequence:
		return &Inbox{name: names.Inbox, versions: cfg.Versions}, nil
	}
	return nil, fmt.Errorf("inbox: versions %q: not one of %q, %q, or empty", cfg.Versions, inbox.VersionsSkipStale, inbox.VersionsInSequence)
}

// eventID is the _id of an event's records. The order of its fields is part of its value.
func eventID(consumer string, event any) bson.D {
	return bson.D{{Key: "consumer", Value: consumer}, {Key: "event", Value: event}}
}

func byEvent(consumer, event string) bson.M { return bson.M{"_id": eventID(consumer, event)} }

func byEvents(consumer string, events []string) bson.M {
	keys := make(bson.A, len(events))
	for n, event := range events {
		keys[n] = eventID(consumer, event)
	}
	return bson.M{"_id": bson.M{"$in": keys}}
}

func bySubject(consumer, topic, key string) bson.M {
	return bson.M{"_id": bson.D{{Key: "consumer", Value: consumer}, {Key: "topic", Value: topic}, {Key: "key", Value: key}}}
}

func upsert() *options.UpdateOneOptionsBuilder { return options.UpdateOne().SetUpsert(true) }

// findAll decodes the documents that match into the slice that docs points to.
func findAll(ctx context.Context, c *mongo.Collection, docs any, filter bson.M, opts ...options.Lister[options.FindOptions]) error {
	cursor, err := c.Find(ctx, filter, opts...)
	if err != nil {
		return err
	}
	return cursor.All(ctx, docs)
}

// Process is [inbox.Inbox.Process] in the transaction of ctx.
func (i *Inbox) Process(ctx context.Context, db *mongo.Database, consumer string, m inbox.Message, fn func(context.Context) error) (applied bool, err error) {
	if err := i.admit(ctx, db, consumer, m.ID); err != nil {
		return false, err
	}
	claim, err := db.Collection(i.name).UpdateOne(ctx, byEvent(consumer, m.ID), stamp(), upsert())
	if err != nil {
		return false, fmt.Errorf("event %q of consumer %q: %w", m.ID, consumer, mongoapp.Conceal(err))
	}
	if claim.UpsertedCount == 0 {
		return false, nil
	}
	if current, err := i.advance(ctx, db, consumer, m); err != nil || !current {
		return false, err
	}
	err = guard(ctx, fn)
	return err == nil, err
}

// stamp is the update of a claim, which leaves an existing one as it is.
func stamp() bson.A {
	return bson.A{bson.M{"$set": bson.M{"applied_at": bson.M{"$ifNull": bson.A{"$applied_at", "$$NOW"}}}}}
}

// Claim records events in the transaction of ctx, and returns the ascending indexes of the new ones.
func (i *Inbox) Claim(ctx context.Context, db *mongo.Database, consumer string, ids []string) (fresh []int, err error) {
	if err := i.admit(ctx, db, consumer, ids...); err != nil || len(ids) == 0 {
		return nil, err
	}
	claims := make([]mongo.WriteModel, len(ids))
	for n, id := range ids {
		claims[n] = mongo.NewUpdateOneModel().SetFilter(byEvent(consumer, id)).SetUpdate(stamp()).SetUpsert(true)
	}
	result, err := db.Collection(i.name).BulkWrite(ctx, claims)
	if err != nil {
		return nil, fmt.Errorf("%d events of consumer %q: %w", len(ids), consumer, mongoapp.Conceal(err))
	}
	for n := range ids {
		if _, ok := result.UpsertedIDs[int64(n)]; ok {
			fresh = append(fresh, n)
		}
	}
	return fresh, nil
}

// admit makes the checks that precede a change in the transaction of ctx.
func (i *Inbox) admit(ctx context.Context, db *mongo.Database, consumer string, ids ...string) error {
	if err := mongoapp.RequireTransaction(ctx); err != nil {
		return err
	}
	if err := inbox.Check(consumer, ids...); err != nil {
		return err
	}
	return i.presence.Require(ctx, db, i.name)
}

// advance moves a subject's version forward to that of m, and reports false if m is stale.
func (i *Inbox) advance(ctx context.Context, db *mongo.Database, consumer string, m inbox.Message) (bool, error) {
	if i.versions == inbox.VersionsIgnored || m.SubjectVersion == 0 {
		return true, nil
	}
	subject := bySubject(consumer, m.Topic, m.Key)
	last, known, err := upsertNumber(ctx, db.Collection(i.name+"_version"), subject, "$max", "version", m.SubjectVersion)
	switch {
	case err != nil:
		return false, fmt.Errorf("version of event %q of consumer %q: %w", m.ID, consumer, err)
	case known && m.SubjectVersion <= last:
		return false, nil
	case i.versions == inbox.VersionsInSequence && m.SubjectVersion != last+1:
		return false, &inbox.GapError{ID: m.ID, Version: m.SubjectVersion}
	}
	return true, nil
}

// upsertNumber applies an update operator to a field, and returns the field's earlier value.
func upsertNumber(ctx context.Context, c *mongo.Collection, filter bson.M, operator, field string, value any) (before int64, existed bool, err error) {
	doc, err := c.FindOneAndUpdate(ctx, filter, bson.M{operator: bson.M{field: value}}, options.FindOneAndUpdate().SetUpsert(true)).Raw()
	if errors.Is(err, mongo.ErrNoDocuments) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, mongoapp.Conceal(err)
	}
	before, _ = doc.Lookup(field).AsInt64OK()
	return before, true, nil
}

// endedError is [inbox.ErrTransactionEnded] with the remedy for MongoDB.
type endedError struct{}

func (endedError) Unwrap() error { return inbox.ErrTransactionEnded }

func (endedError) Error() string {
	return "inbox: the transaction ended while the handler ran (hint: a handler must not commit or abort its session's transaction)"
}

// guard runs fn, and notices if fn has ended the transaction. Its later writes were then
// committed one by one, or are in a new transaction that lacks the claim.
func guard(ctx context.Context, fn func(context.Context) error) error {
	number := transactionNumber(ctx)
	if err := fn(ctx); err != nil {
		return err
	}
	if mongoapp.RequireTransaction(ctx) != nil || transactionNumber(ctx) != number {
		return endedError{}
	}
	return nil
}

// transactionNumber tells the transactions of a session apart. The driver does not export it, and
// asking the server would cost each event a round trip. It is 0 if the driver's fields have changed.
func transactionNumber(ctx context.Context) int64 {
	v := reflect.ValueOf(mongo.SessionFromContext(ctx))
	for _, field := range []string{"clientSession", "Server", "TxnNumber"} {
		if v = reflect.Indirect(v); v.Kind() != reflect.Struct {
			return 0
		}
		v = v.FieldByName(field)
	}
	if !v.CanInt() {
		return 0
	}
	return v.Int()
}

// Claimed returns those of the ids that the inbox has for a consumer.
func (i *Inbox) Claimed(ctx context.Context, db *mongo.Database, consumer string, ids []string) (claimed []string, err error) {
	var docs []struct {
		ID struct {
			Event string `bson:"event"`
		} `bson:"_id"`
	}
	err = findAll(ctx, db.Collection(i.name), &docs, byEvents(consumer, ids))
	for _, doc := range docs {
		claimed = append(claimed, doc.ID.Event)
	}
	return claimed, mongoapp.Conceal(err)
}

// Forget is [inbox.Inbox.Forget] in the transaction of ctx.
func (i *Inbox) Forget(ctx context.Context, db *mongo.Database, consumer string, ids ...string) (forgotten int64, err error) {
	if err := i.admit(ctx, db, consumer, ids...); err != nil || len(ids) == 0 {
		return 0, err
	}
	removed, err := db.Collection(i.name).DeleteMany(ctx, byEvents(consumer, ids))
	if err != nil {
		return 0, fmt.Errorf("forget %d events of consumer %q: %w", len(ids), consumer, mongoapp.Conceal(err))
	}
	return removed.DeletedCount, nil
}

// Prune is [inbox.Inbox.Prune]. It reads along [mongobase.IndexApplied]. The server removes each
// document by itself, so Prune holds no lock and can be stopped at any time.
func (i *Inbox) Prune(ctx context.Context, db *mongo.Database, consumer string, r inbox.Retention) (removed int64, err error) {
	keep, err := r.Age()
	if err != nil {
		return 0, err
	}
	if err := inbox.Check(consumer); err != nil {
		return 0, err
	}
	if err := i.presence.Require(ctx, db, i.name); err != nil {
		return 0, err
	}
	ctx, primary := mongoapp.Outside(ctx), mongobase.On(db, outbox.Names{Inbox: i.name})
	now, err := primary.Now(ctx)
	if err != nil {
		return 0, fmt.Errorf("clock of the database: %w", err)
	}
	if keep < 24*time.Hour {
		if err := recordPrune(ctx, primary.Inbox, consumer); err != nil {
			return 0, fmt.Errorf("prune consumer %q: %w", consumer, err)
		}
	}
	isOld := bson.M{"_id.consumer": consumer, "applied_at": bson.M{"$lt": now.Add(-keep)}}
	if err := primary.Inbox.FindOne(ctx, isOld).Err(); !errors.Is(err, mongo.ErrNoDocuments) {
		if err := recordPrune(ctx, primary.Inbox, consumer+inbox.LostEntries); err != nil {
			return 0, fmt.Errorf("prune consumer %q: %w", consumer, err)
		}
	}
	old, err := primary.Inbox.DeleteMany(ctx, isOld)
	if err != nil {
		return 0, fmt.Errorf("prune consumer %q: %w", consumer, mongoapp.Conceal(err))
	}
	return old.DeletedCount, nil
}

// recordPrune adds an entry under [inbox.PrunedEarly]. A user who may not write one may still prune.
func recordPrune(ctx context.Context, entries *mongo.Collection, entry string) error {
	_, err := entries.UpdateOne(ctx, byEvent(inbox.PrunedEarly, entry), stamp(), upsert())
	if err == nil || mongobase.HasCode(err, unauthorized, atlasError) {
		return nil
	}
	return mongoapp.Conceal(err)
}
