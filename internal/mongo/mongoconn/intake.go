package mongoconn

import (
	"context"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/inboxdb"
	"github.com/postrider/postrider/internal/mongo/inboxdocs"
	"github.com/postrider/postrider/internal/mongo/mongoapp"
	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/relay"
)

// MaxPayload leaves a mebibyte of a document to the headers and the other fields.
func (*Conn) MaxPayload() int { return 15 << 20 }

// Backlog counts along [mongobase.IndexSeq].
func (c *Conn) Backlog(ctx context.Context, limit int) (events int, err error) {
	err = c.use(ctx, "count the outbox", func(db *mongobase.DB) error {
		n, err := db.Outbox.CountDocuments(ctx, bson.M{}, options.Count().SetLimit(int64(limit)).SetHint(mongobase.IndexSeq))
		events = int(n)
		return err
	})
	return events, err
}

// OpenIntake implements [dbapi.Intake].
func (c *Conn) OpenIntake(cfg inboxdb.Config) (inboxdb.DB[[]dbapi.Row], error) {
	cfg.Inbox = c.inboxConfig()
	source := func(ctx context.Context) (*mongo.Database, error) {
		db, err := c.db(ctx)
		if err != nil {
			return nil, relay.Unavailable(err) // such as a failed DNS query
		}
		return db.Database, nil
	}
	var presence mongoapp.Presence
	return inboxdocs.Open(source, cfg, func(ctx context.Context, database *mongo.Database, rows []dbapi.Row) error {
		db := mongobase.On(database, c.names)
		if err := presence.Require(ctx, database, db.Outbox.Name()); err != nil {
			return err
		}
		for _, row := range rows {
			err := mongoapp.Conceal(store(ctx, db, row))
			if mongobase.HasCode(err, mongobase.CodeInvalidDocument) {
				err = relay.Rejected(err)
			}
			if err != nil {
				return fmt.Errorf("store the event: %w", err)
			}
		}
		return nil
	})
}

// store inserts a row. A dead letter passes through the outbox, which gives it its seq.
func store(ctx context.Context, db *mongobase.DB, row dbapi.Row) error {
	e := row.Event
	if row.Cause != "" {
		e.Payload = nil // a second copy could make the transaction too large for the server's cache
	}
	inserted, err := db.Outbox.InsertOne(ctx, mongoapp.Document(e, time.Now()))
	if err != nil || row.Cause == "" {
		return err
	}
	doc, err := db.Outbox.FindOneAndDelete(ctx, bson.M{"_id": inserted.InsertedID}).Raw()
	if err != nil {
		return err
	}
	now, err := db.Now(mongoapp.Outside(ctx))
	if err != nil {
		return err
	}
	letter, err := mongobase.Rewrite(doc, bson.D{
		{Key: "_id", Value: bson.NewObjectID()},
		{Key: "payload", Value: mongoapp.Payload(row.Event.Payload)},
		{Key: "died_at", Value: now},
		{Key: "cause_class", Value: "permanent"},
		{Key: "cause", Value: row.Cause},
	})
	if err == nil {
		_, err = db.Dead.InsertOne(ctx, letter)
	}
	return err
}
