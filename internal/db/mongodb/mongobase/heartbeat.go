package mongobase

import (
	"context"
	"crypto/sha256"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/postrider/postrider/internal/contract/xtime"
)

// # Transactions of a dead process
//
// MongoDB does not end a transaction when its client dies. The locks stay for
// transactionLifetimeLimitSeconds, by default a minute, and a relay that meets one settles nothing
// meanwhile. So the transactions of relays and operators write a heartbeat, and a call that has
// to wait kills the sessions whose heartbeat has stopped.
//
// A mistaken kill costs only a repetition, because it undoes nothing that has committed.

const (
	// beatEvery is the time between two heartbeats, and between two searches for stopped ones.
	beatEvery = 500 * time.Millisecond
	// deadAfter is the age at which a heartbeat has stopped.
	deadAfter = 3 * time.Second
	// keepBeat is how long a stopped heartbeat is kept. A kill does not remove it, because the
	// killer may lack the privilege, and a delayed request can still begin the transaction.
	keepBeat = time.Hour
)

// heartbeats waits for no other member, because a failover ends all transactions anyway.
func (db *DB) heartbeats() *mongo.Collection {
	return db.Session.Clone(options.Collection().SetReadConcern(readconcern.Local()).SetWriteConcern(writeconcern.W1()))
}

// Transact is [Transact] with a heartbeat, in a session of its own.
func (db *DB) Transact(ctx context.Context, f func(context.Context) error) error {
	user, err := db.User(ctx)
	if err != nil {
		return err
	}
	session, err := db.Client().StartSession()
	if err != nil {
		return err
	}
	id := session.ID().Lookup("id")
	beat := bson.M{"$set": bson.M{"user": user}, "$currentDate": bson.M{"beat_at": true}}
	if err := db.Upsert(ctx, db.heartbeats(), id, beat); err != nil {
		return err
	}
	stop := repeat(ctx, func(ctx context.Context) error {
		_, err := db.heartbeats().UpdateByID(ctx, id, beat) // no upsert, because it can arrive after the removal
		return err
	})
	err = Transact(ctx, session, f)
	stop()

	// If this fails, the heartbeat stays, and others will kill the session. It must therefore
	// not return to the driver's pool.
	ctx, cancel := context.WithTimeout(ctx, deadAfter)
	defer cancel()
	if err == nil || db.kill(ctx, bson.A{session.ID()}) == nil { // the driver hides a failed abort
		if _, err := db.heartbeats().DeleteOne(ctx, bson.M{"_id": id}); err == nil {
			session.EndSession(ctx)
		}
	}
	return err
}

// Unblock kills the transactions of dead processes until stop is called. It sends nothing for
// the first half second.
func (db *DB) Unblock(ctx context.Context) (stop func()) { return repeat(ctx, db.killDead) }

// repeat calls f in the background until stop is called. The next call makes up for a failed one.
func repeat(ctx context.Context, f func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	timer := time.AfterFunc(beatEvery, func() {
		defer close(done)
		for {
			bounded, cancel := context.WithTimeout(ctx, deadAfter)
			_ = f(bounded)
			cancel()
			if !xtime.Sleep(ctx, beatEvery) {
				return
			}
		}
	})
	return func() {
		if cancel(); !timer.Stop() {
			<-done
		}
	}
}

// olderThan also matches a heartbeat from before the clock was set back.
func olderThan(age time.Duration) bson.M {
	return bson.M{"$expr": bson.M{"$gt": bson.A{bson.M{"$abs": bson.M{"$subtract": bson.A{"$$NOW", "$beat_at"}}}, age.Milliseconds()}}}
}

func (db *DB) killDead(ctx context.Context) error {
	dead, err := sessionsWith(ctx, db, olderThan(deadAfter))
	if err != nil {
		return err
	}
	return killAll(ctx, db, dead)
}

// beatingSession is a session that has written a heartbeat.
type beatingSession struct {
	ID   bson.Binary `bson:"_id"`
	User string      `bson:"user"`
}

func sessionsWith(ctx context.Context, db *DB, filter any) ([]beatingSession, error) {
	cursor, err := db.heartbeats().Find(ctx, filter)
	return All[beatingSession](ctx, cursor, err)
}

func killAll(ctx context.Context, db *DB, dead []beatingSession) error {
	if len(dead) == 0 {
		return nil
	}
	// A session without a uid is the caller's. That of another user needs the action
	// killAnySession, without which the server refuses the whole command.
	var own, anyones bson.A
	for _, s := range dead {
		uid := sha256.Sum256([]byte(s.User))
		own, anyones = append(own, bson.M{"id": s.ID}), append(anyones, bson.M{"id": s.ID, "uid": uid[:]})
	}
	if err := db.kill(ctx, own); err != nil {
		return err
	}
	return db.kill(ctx, anyones)
}

func (db *DB) kill(ctx context.Context, sessions bson.A) error {
	return db.RunCommand(ctx, bson.M{"killSessions": sessions}).Err()
}

// PruneHeartbeats removes the heartbeats that stopped long ago.
func (db *DB) PruneHeartbeats(ctx context.Context) error {
	_, err := db.heartbeats().DeleteMany(ctx, olderThan(keepBeat))
	return err
}
