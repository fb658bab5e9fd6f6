package inboxdocs

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/mongodb/mongoapp"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
)

// # A transaction that the server has aborted
//
// The server gives the same answer after a failed write, after the transaction's time limit and
// after an election. The first two are the handler's fault and must use an attempt, or its key
// would wait for ever. Each election, including that after a restart, gives the primary a new
// electionId. A failure therefore counts only if that id is the same as before the transaction.
// A stalled network also uses up the time limit, so an event is blamed only at its second abort.
//
// The router of a sharded cluster has no electionId, and any shard's election can abort a
// transaction. There the second abort alone decides, also if the handler has hidden the error.

// abortedError says that the server has ended the transaction.
type abortedError struct {
	err   error
	again bool // it has also ended an earlier one of this event
}

func (e *abortedError) Unwrap() error { return e.err }

func (e *abortedError) Error() string {
	return e.err.Error() + " (hint: unless the primary has changed, the handler has ignored a failed write " +
		"or has outlasted transactionLifetimeLimitSeconds)"
}

func isAborted(err error) bool {
	return mongobase.HasCode(err, noSuchTransaction, lifetimeExceeded) && !mongoapp.HasLabel(err, mongoapp.UnknownCommit)
}

// aborted wraps the error of an aborted transaction, and remembers the event until it commits or is blamed.
func (t *transaction) aborted(err error) error {
	_, again := t.abortedOnce.LoadAndDelete(t.event)
	if !again {
		t.abortedOnce.Store(t.event, nil)
	}
	return &abortedError{err, again}
}

var errNewPrimary = errors.New("the primary has changed")

// election is the primary's electionId at some time.
type election struct {
	id     bson.ObjectID
	at     time.Time
	routed bool // a router has answered
}

// electionAge is how long an electionId is reused, which saves most transactions a round trip.
// An outdated id only leaves a failure uncounted.
const electionAge = time.Second

// elections remembers the latest election that was seen.
type elections struct{ latest atomic.Pointer[election] }

func (e *elections) recent(ctx context.Context, db *mongo.Database) (bson.ObjectID, error) {
	if seen := e.latest.Load(); seen != nil && time.Since(seen.at) < electionAge {
		return seen.id, nil
	}
	return e.current(ctx, db)
}

// current returns zero if the server is no primary.
func (e *elections) current(ctx context.Context, db *mongo.Database) (bson.ObjectID, error) {
	hello, err := db.RunCommand(mongoapp.Outside(ctx), bson.M{"hello": 1}).Raw()
	if err != nil {
		return bson.NilObjectID, err
	}
	id, _ := hello.Lookup("electionId").ObjectIDOK()
	message, _ := hello.Lookup("msg").StringValueOK()
	e.latest.Store(&election{id, time.Now(), message == mongobase.RouterMessage})
	return id, nil
}

// requireSamePrimary reports an outage unless the transaction's primary is still in office.
func (t *transaction) requireSamePrimary(ctx context.Context) error {
	id, err := t.elections.current(ctx, t.db)
	if err != nil {
		return errclass.Unavailable(err)
	}
	if id != t.electionID {
		return errclass.Unavailable(errNewPrimary)
	}
	return nil
}

// hiddenAbort returns the error with which a sharded cluster has ended the transaction, if the
// handler has failed without passing one on.
func (t *transaction) hiddenAbort(ctx context.Context) error {
	if !t.unexplained || !t.elections.latest.Load().routed {
		return nil
	}
	_, err := t.Version(ctx, "", "") // any read will do
	if isAborted(err) {
		return t.aborted(err)
	}
	return err
}
