// Package mongooutbox writes events in a MongoDB transaction of the application. It is
// [outbox.Writer] for the official driver, and does not link the relay.
//
// "postrider migrate up" creates the collections, and docs/databases/mongodb.md has the set-up.
package mongooutbox

import (
	"context"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/outbox"
)

// Writer inserts events into the outbox of one database. It is safe for concurrent use.
type Writer struct {
	cfg      outbox.Config
	outbox   *mongo.Collection
	presence mongoapp.Presence
}

// NewWriter returns a writer for the outbox in db. cfg.Names.Schema must be empty. It does no
// network I/O, so an error is a mistake in the configuration.
func NewWriter(db *mongo.Database, cfg outbox.Config) (*Writer, error) {
	if db == nil {
		return nil, mongoapp.ErrNoDatabase
	}
	names, err := mongoapp.Names(cfg.Names)
	if err != nil {
		return nil, err
	}
	if _, err := cfg.Prepare(context.Background()); err != nil {
		return nil, err
	}
	return &Writer{cfg: cfg, outbox: db.Collection(names.Table)}, nil
}

// Write inserts events, in their order, in the transaction of the session that ctx carries. Pass
// the context that [mongo.Session.WithTransaction] gives to its callback, and return Write's
// error from that callback. The events exist if and only if the transaction commits. Commit
// with write concern majority, or a failover can undo the commit.
//
// Without an open transaction, the error is [outbox.ErrNoTransaction]. For an invalid event it
// is an [*outbox.ValidationError], and nothing was sent. An event must be a little smaller than
// 16 MiB, whatever MaxPayload allows. AvailableAt is kept to the millisecond.
//
// For the order of a key, count a version in the aggregate's document and write the event last. A
// concurrent transaction on that document then fails with a write conflict and is repeated.
func (w *Writer) Write(ctx context.Context, events ...outbox.Event) error {
	if err := mongoapp.RequireTransaction(ctx); err != nil || len(events) == 0 {
		return err
	}
	docs, err := w.documents(ctx, events)
	if err != nil {
		return err
	}
	db, name := w.outbox.Database(), w.outbox.Name()
	if err := w.presence.Require(ctx, db, name); err != nil {
		return err
	}
	if _, err := w.outbox.InsertMany(ctx, docs); err != nil {
		return fmt.Errorf("insert %d events into %s.%s: %w", len(docs), db.Name(), name, mongoapp.Conceal(err))
	}
	return nil
}

// documents encodes the events itself, so that the client's BSON options cannot change them.
func (w *Writer) documents(ctx context.Context, events []outbox.Event) ([]bson.Raw, error) {
	events, err := w.cfg.Prepare(ctx, events...)
	if err != nil {
		return nil, err
	}
	docs, now := make([]bson.Raw, len(events)), time.Now()
	for i, e := range events {
		if docs[i], err = bson.Marshal(mongoapp.Document(e, now)); err != nil {
			return nil, fmt.Errorf("event %d: %w", i, err)
		}
		if size := len(docs[i]); size > mongoapp.MaxDocument {
			reason := fmt.Sprintf("%d bytes with the rest of its document, at most %d are allowed", size, mongoapp.MaxDocument)
			return nil, &outbox.ValidationError{Field: "payload", Index: i, Reason: reason}
		}
	}
	return docs, nil
}
