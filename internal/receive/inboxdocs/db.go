package inboxdocs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/topology"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/receive/received"
	"github.com/postrider/postrider/outbox/inbox"
)

// Source returns the database for the next transaction.
type Source func(context.Context) (*mongo.Database, error)

// Apply makes a handler's changes. ctx carries the transaction.
type Apply func(ctx context.Context, db *mongo.Database, e received.Event) error

// database implements [inboxdb.DB].
type database struct {
	inbox  *Inbox
	cfg    inboxdb.Config
	source Source
	apply  Apply

	elections   elections
	abortedOnce sync.Map // by event id
}

// Open returns the database of one consumer. It does no I/O.
func Open(source Source, cfg inboxdb.Config, apply Apply) (inboxdb.DB, error) {
	box, err := New(cfg.Inbox)
	if err != nil {
		return nil, err
	}
	return &database{inbox: box, cfg: cfg, source: source, apply: apply}, nil
}

func (d *database) Begin(ctx context.Context) (inboxdb.Tx, error) {
	db, err := d.source(ctx)
	if err != nil {
		return nil, err
	}
	electionID, err := d.elections.recent(ctx, db)
	if err != nil {
		return nil, err
	}
	session, err := mongoapp.Begin(db.Client())
	if err != nil {
		return nil, err
	}
	return &transaction{database: d, db: db, session: session, electionID: electionID}, nil
}

// The server's error codes that get special treatment.
const (
	illegalOperation  = 20
	noSuchTransaction = 251
	lifetimeExceeded  = 290
)

// outageCodes are the errors of a server that is not the primary, shuts down, is out of time or
// disk space, or refuses a login whose password may be in rotation. A router also reports a
// shard without a primary, and a database that moves.
var outageCodes = []int{6, 7, 18, 50, 64, 89, 91, 133, 134, 189, 262, 319, 9001, 10107, 11600, 11601, 11602, 13435, 13436, 14031, noSuchTransaction, lifetimeExceeded}

func (*database) Classify(err error) inboxdb.Class { return Classify(err) }

func (*database) ClassifyHandler(err error) inboxdb.Class {
	return classify(err, new(sqldialect.Dialect).ClassifyHandler) // the handler may talk to other servers
}

// Classify sorts an error of the driver.
func Classify(err error) inboxdb.Class { return classify(err, new(sqldialect.Dialect).Classify) }

// classify looks for outages before conflicts, because the driver calls them transient too.
func classify(err error, otherwise func(error) inboxdb.Class) inboxdb.Class {
	_, noServer := errors.AsType[topology.ServerSelectionError](err)
	_, noConnection := errors.AsType[topology.ConnectionError](err)
	abort, aborted := errors.AsType[*abortedError](err)
	switch {
	case aborted && abort.again:
		return inboxdb.Refused
	case noServer, noConnection, mongo.IsNetworkError(err), mongo.IsTimeout(err), errors.Is(err, mongo.ErrClientDisconnected),
		errclass.IsUnavailable(err), mongoapp.HasLabel(err, mongoapp.UnknownCommit, "SystemOverloadedError"), mongobase.HasCode(err, outageCodes...):
		return inboxdb.Unavailable
	case mongoapp.HasLabel(err, mongoapp.Transient):
		return inboxdb.Busy
	}
	return otherwise(err)
}

func (d *database) Explain(err error) error {
	switch {
	case errors.Is(err, mongoapp.ErrNotMigrated):
		return err
	case mongobase.HasCode(err, illegalOperation):
		return fmt.Errorf("%w (hint: transactions need a replica set, which may have one member)", err)
	}
	return fmt.Errorf("%w (hint: give the consumer's user the actions find, insert, update and remove on %s, %[2]s_version, %[2]s_dead and %[2]s_crash)", err, d.inbox.name)
}

// transaction implements [inboxdb.Tx].
type transaction struct {
	*database
	db         *mongo.Database
	session    *mongo.Session
	electionID bson.ObjectID // from before the transaction began
	event      string
	// unexplained says that the handler has panicked, or has returned an error that is not the server's.
	unexplained bool
}

func (t *transaction) in(ctx context.Context) context.Context {
	return mongo.NewSessionContext(ctx, t.session)
}

func (t *transaction) Process(ctx context.Context, m inbox.Message, fn func(context.Context) error) (bool, error) {
	t.event = m.ID
	return t.inbox.Process(t.in(ctx), t.db, t.cfg.Consumer, m, fn)
}

func (t *transaction) Version(ctx context.Context, topic, key string) (int64, error) {
	var doc struct{ Version int64 }
	err := t.versions().FindOne(t.in(ctx), bySubject(t.cfg.Consumer, topic, key)).Decode(&doc)
	if errors.Is(err, mongo.ErrNoDocuments) {
		return 0, nil
	}
	return doc.Version, mongoapp.Conceal(err)
}

func (t *transaction) Guard(ctx context.Context, fn func(context.Context) error) error {
	return guard(t.in(ctx), fn)
}

// Apply blames the handler for an aborted transaction. After an election, Rollback overrules that.
func (t *transaction) Apply(ctx context.Context, e received.Event) error {
	t.unexplained = true
	err := t.apply(t.in(ctx), t.db, e)
	t.unexplained = err != nil && mongobase.Code(err) == 0
	if isAborted(err) {
		return t.aborted(err)
	}
	return err
}

// Commit waits for a majority even after a duplicate, which wrote nothing: a failover could
// still undo the claim that the duplicate has met.
func (t *transaction) Commit(ctx context.Context) error {
	defer t.session.EndSession(ctx)
	err := t.session.CommitTransaction(ctx)
	if !isAborted(err) {
		t.abortedOnce.Delete(t.event)
		return err
	}
	if outage := t.requireSamePrimary(ctx); outage != nil {
		return fmt.Errorf("%w: %w", outage, err)
	}
	return t.aborted(err)
}

// Rollback reports whether the same primary answers. The driver hides the errors of an abort, but
// the consumer must learn of an outage that the handler has disguised as its own error.
func (t *transaction) Rollback(ctx context.Context) error {
	hidden := t.hiddenAbort(ctx)
	t.session.EndSession(ctx)
	return cmp.Or(t.requireSamePrimary(ctx), hidden)
}

func (t *transaction) crashes() *mongo.Collection { return t.db.Collection(t.inbox.name + "_crash") }

func (t *transaction) InitCrashes(ctx context.Context, id string) (int, error) {
	n, _, err := upsertNumber(t.in(ctx), t.crashes(), byEvent(t.cfg.Consumer, id), "$setOnInsert", "crashes", int32(1))
	return int(n), err
}

func (t *transaction) SetCrashes(ctx context.Context, id string, n int) error {
	_, _, err := upsertNumber(t.in(ctx), t.crashes(), byEvent(t.cfg.Consumer, id), "$set", "crashes", int32(n))
	return err
}

func (t *transaction) RemoveCrashes(ctx context.Context, id string) error {
	_, err := t.crashes().DeleteOne(t.in(ctx), byEvent(t.cfg.Consumer, id))
	return err
}
