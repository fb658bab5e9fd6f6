package mongobase

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/xtime"
)

const (
	// awaitEvery is the time between two looks at the transactions that a caller waits for.
	awaitEvery = 20 * time.Millisecond
	// expiredAfter is the age of a heartbeat at which the server has aborted its transaction, with the
	// default transactionLifetimeLimitSeconds.
	expiredAfter = 2 * time.Minute
)

// AwaitTransactions returns when every transaction that [DB.Transact] has begun so far, in any process,
// has ended, and a majority has its writes. It kills those whose heartbeat has stopped.
func AwaitTransactions(ctx context.Context, db *DB) error {
	all, err := sessionsWith(ctx, db, bson.M{})
	if err != nil || len(all) == 0 {
		return err
	}
	for {
		// In this order, a heartbeat that stops or resumes between the two reads is still waited for.
		stopped, err := sessionsWith(ctx, db, bson.M{"$and": bson.A{bson.M{"_id": bson.M{"$in": idsOf(all)}}, olderThan(deadAfter)}})
		if err != nil {
			return err
		}
		if err := endSessions(ctx, db, stopped); err != nil {
			return err
		}
		all, err = sessionsWith(ctx, db, bson.M{"_id": bson.M{"$in": idsOf(all), "$nin": idsOf(stopped)}})
		if err != nil {
			return err
		}
		if len(all) == 0 {
			_, err = db.Session.DeleteOne(ctx, bson.M{"_id": bson.M{"$in": bson.A{}}}) // it waits for all earlier writes
			return err
		}
		if !xtime.Sleep(ctx, awaitEvery) {
			return ctx.Err()
		}
	}
}

// endSessions kills some sessions. If it may not kill those of another user, it fails until they have expired.
func endSessions(ctx context.Context, db *DB, sessions []beatingSession) error {
	denied := killAll(ctx, db, sessions)
	if !HasCode(denied, CodeUnauthorized) {
		return denied
	}
	user, err := db.User(ctx)
	if err != nil {
		return err
	}
	left, err := sessionsWith(ctx, db, bson.M{
		"_id": bson.M{"$in": idsOf(sessions)}, "user": bson.M{"$ne": user}, "$nor": bson.A{olderThan(expiredAfter)},
	})
	if len(left) > 0 {
		return denied
	}
	return err
}

func idsOf(sessions []beatingSession) bson.A {
	ids := make(bson.A, len(sessions))
	for i, s := range sessions {
		ids[i] = s.ID
	}
	return ids
}
