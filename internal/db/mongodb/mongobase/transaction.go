package mongobase

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"

	"github.com/postrider/postrider/internal/contract/xtime"
)

// Snapshot calls read with a context in which all queries see the same majority-committed state.
//
// Any other read concern lets a scan pass an uncommitted event and then return its successor. A
// transaction would not do either, because it can see an event that a failover then loses.
func (db *DB) Snapshot(ctx context.Context, read func(context.Context) error) error {
	if err := catchUp(ctx, db); err != nil {
		return err
	}
	session, err := db.Client().StartSession(options.Session().SetSnapshot(true))
	if err != nil {
		return err
	}
	defer session.EndSession(ctx)
	return read(mongo.NewSessionContext(ctx, session))
}

// abortTime is how long a failed transaction waits for the server to end it.
const abortTime = time.Second

// Transact runs f in a transaction of the session, and commits with write concern majority.
//
// Where a SQL database waits for a lock, MongoDB fails the transaction at once. Transact therefore
// calls f again after a conflict, a kill or outdated routing, until ctx ends, and after no other error.
// Unlike the driver's WithTransaction, it also gives up a commit when ctx ends.
func Transact(ctx context.Context, session *mongo.Session, f func(context.Context) error) error {
	ctx = mongo.NewSessionContext(ctx, session)
	settings := options.Transaction().SetReadPreference(readpref.Primary()).SetReadConcern(readconcern.Snapshot()).SetWriteConcern(durable())
	for wait := time.Millisecond; ; wait = min(2*wait, 100*time.Millisecond) {
		if err := session.StartTransaction(settings); err != nil {
			return err
		}
		err := f(ctx)
		interrupted := HasCode(err, CodeInterrupted) // an interrupted commit may have succeeded
		if err == nil {
			err = session.CommitTransaction(ctx)
		} else {
			aborting, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTime)
			_ = session.AbortTransaction(aborting) // the driver reports no error of the server
			cancel()
		}
		if !HasCode(err, CodeWriteConflict, CodeLockTimeout) && !interrupted && !killed(err) {
			return err
		}
		if !xtime.Sleep(ctx, wait+rand.N(wait)) {
			return err
		}
	}
}

// routingCodes abort a transaction on a sharded cluster if a collection has moved, or if a shard has
// yet to learn where it is.
var routingCodes = []int{
	150,   // StaleEpoch
	246,   // SnapshotUnavailable
	249,   // StaleDbVersion
	250,   // StaleChunkHistory
	272,   // MigrationConflict
	343,   // ShardCannotRefreshDueToLocksHeld
	13388, // StaleConfig
}

// killed reports whether the server has aborted the transaction. Without the label, another
// member may have committed it.
func killed(err error) bool {
	e, ok := errors.AsType[mongo.ServerError](err)
	return ok && (e.HasErrorCode(CodeNoTransaction) || HasCode(err, routingCodes...)) && e.HasErrorLabel("TransientTransactionError")
}
