// Package mongoapp has what MongoDB's writer and inbox share: the rules for an application's
// transaction, and the document of a new event. It does not link the relay.
package mongoapp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/postrider/postrider/outbox"
)

// ErrNoDatabase is returned for a nil database.
var ErrNoDatabase = errors.New("the *mongo.Database is nil")

// Names fills in the default names of the collections. An application chooses the database by the
// handle that it passes, so Schema must be empty.
func Names(n outbox.Names) (outbox.Names, error) {
	if n.Schema != "" {
		return n, &outbox.NameError{Field: "Schema", Name: n.Schema, Reason: "MongoDB has no schemas; pass that database instead"}
	}
	return n.WithDefaults(""), nil
}

// RequireTransaction returns [outbox.ErrNoTransaction] unless ctx carries a session with an
// open transaction. Without one, the driver would commit each write by itself.
func RequireTransaction(ctx context.Context) error {
	if s := mongo.SessionFromContext(ctx); s == nil || !s.TransactionRunning() {
		return fmt.Errorf("%w (hint: pass the context that Session.WithTransaction gives to its callback)", outbox.ErrNoTransaction)
	}
	return nil
}

// Outside returns a context whose operations are not part of the transaction of ctx.
func Outside(ctx context.Context) context.Context { return mongo.NewSessionContext(ctx, nil) }

// Begin starts a transaction in a new session, and ending the session aborts it. Whatever the
// client's defaults are, its commit waits until its writes and all that it read survive a failover.
func Begin(client *mongo.Client) (*mongo.Session, error) {
	session, err := client.StartSession()
	if err != nil {
		return nil, err
	}
	durable := options.Transaction().SetReadPreference(readpref.Primary()).SetReadConcern(readconcern.Snapshot()).
		SetWriteConcern(&writeconcern.WriteConcern{W: "majority", Journal: new(true)})
	if err := session.StartTransaction(durable); err != nil {
		session.EndSession(context.Background())
		return nil, err
	}
	return session, nil
}

// ErrNotMigrated is returned for a collection that does not exist.
var ErrNotMigrated = errors.New("no such collection")

// Presence checks that a collection exists, until it has once. An insert would create a missing
// collection, so a wrong name would otherwise collect events that no relay reads.
type Presence struct{ seen atomic.Bool }

// Require returns [ErrNotMigrated] if the collection does not exist. It needs no privilege
// beyond any one on that collection.
func (p *Presence) Require(ctx context.Context, db *mongo.Database, name string) error {
	if p.seen.Load() {
		return nil
	}
	only := options.ListCollections().SetAuthorizedCollections(true)
	found, err := db.ListCollectionNames(Outside(ctx), bson.M{"name": name}, only)
	if err != nil {
		return fmt.Errorf("look for %s.%s: %w", db.Name(), name, err)
	}
	if len(found) == 0 {
		return fmt.Errorf(`%s.%s: %w, or the user has no privilege on it (hint: run "postrider migrate up" on this database; "postrider grants" prints the privileges)`,
			db.Name(), name, ErrNotMigrated)
	}
	p.seen.Store(true)
	return nil
}

// HasLabel reports whether the driver or the server has given an error one of the labels.
func HasLabel(err error, labels ...string) bool {
	labeled, ok := errors.AsType[mongo.LabeledError](err)
	return ok && slices.ContainsFunc(labels, labeled.HasErrorLabel)
}

// The labels of a transaction that can be repeated, and of a commit that may have succeeded.
const (
	Transient     = "TransientTransactionError"
	UnknownCommit = "UnknownTransactionCommitResult"
)

const unauthorized = 13

// Conceal removes what an error of the driver quotes: the document that a validator has refused,
// the value that a unique index has refused, or the command that the user may not run. The error
// keeps its type, its codes and its labels.
func Conceal(err error) error {
	switch e := err.(type) { //nolint:errorlint // the driver returns these unwrapped
	case mongo.CommandError:
		if e.Code == unauthorized {
			return mongo.CommandError{Code: e.Code, Name: e.Name, Labels: e.Labels, Message: "the user lacks a privilege, or has not logged in"}
		}
	case mongo.BulkWriteException:
		e.WriteErrors = slices.Clone(e.WriteErrors)
		for i := range e.WriteErrors {
			concealWrite(&e.WriteErrors[i].WriteError)
		}
		return e
	case mongo.WriteException:
		e.WriteErrors = slices.Clone(e.WriteErrors)
		for i := range e.WriteErrors {
			concealWrite(&e.WriteErrors[i])
		}
		return e
	}
	return err
}

func concealWrite(e *mongo.WriteError) {
	e.Message, _, _ = strings.Cut(e.Message, " dup key:")
	e.Details = nil
}
