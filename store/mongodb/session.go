package mongodb

import (
	"context"
	"sync/atomic"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/lease"
)

// sessions runs the store's transactions, and sees to it that none keeps its locks after a failure.
// The server would keep them for transactionLifetimeLimitSeconds, by default a minute.
type sessions struct {
	// abandoned is the session of a transaction that failed, and whose abort may have been lost.
	abandoned atomic.Pointer[bson.Raw]
}

// fenced runs f in a transaction that commits only while the lease is live. The lease names the
// session before the transaction begins, so that a relay which ends the lease can end it too.
func (s *sessions) fenced(ctx context.Context, db *mongobase.DB, fence relay.Fence, f func(context.Context) error) error {
	session, err := db.Client().StartSession()
	if err != nil {
		return err
	}
	defer session.EndSession(ctx)
	id := session.ID()
	touch := func(ctx context.Context, update bson.M) error {
		if fence == (relay.Fence{}) {
			return nil
		}
		return updateLease(ctx, db, fence, update)
	}
	if err := touch(ctx, bson.M{"$set": bson.M{"session": id}}); err != nil {
		return err
	}
	err = mongobase.Transact(ctx, session, func(ctx context.Context) error {
		// Only a write conflicts with an eviction.
		if err := touch(ctx, bson.M{"$inc": bson.M{"transactions": int64(1)}}); err != nil {
			return err
		}
		return f(ctx)
	})
	// After an answer of the server, the driver uses the session again, and a kill could hit another call.
	if mongo.IsNetworkError(err) || mongo.IsTimeout(err) || ctx.Err() != nil {
		s.abandoned.Store(&id)
	}
	return err
}

// killAbandoned ends the transaction that this store has given up, if there is one.
func (s *sessions) killAbandoned(ctx context.Context, db *mongobase.DB) error {
	id := s.abandoned.Load()
	if id == nil {
		return nil
	}
	err := kill(ctx, db, *id)
	if err == nil {
		s.abandoned.CompareAndSwap(id, nil)
	}
	return err
}

// kill aborts the transaction of a session. A user needs no privilege to kill its own sessions.
// The transaction of another user ends at the server's limit.
func kill(ctx context.Context, db *mongobase.DB, id bson.Raw) error {
	if len(id) == 0 {
		return nil
	}
	err := db.RunCommand(ctx, bson.D{{Key: "killSessions", Value: bson.A{id}}}).Err()
	if mongobase.Code(err) != 0 { // a server that refuses must not stop the relay
		return nil
	}
	return err
}

func leaseOf(f relay.Fence) bson.M { return bson.M{"_id": f.Instance, "epoch": f.Epoch} }

// updateLease changes the caller's lease, or returns [relay.ErrLeaseLost].
func updateLease(ctx context.Context, db *mongobase.DB, f relay.Fence, update any) error {
	result, err := db.Relay.UpdateOne(ctx, leaseOf(f), update)
	if err == nil && result.MatchedCount == 0 {
		return lease.Lost(f)
	}
	return err
}
