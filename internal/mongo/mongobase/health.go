package mongobase

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
)

// createHealth creates the view with the columns of SQL's health view. A role that may only read
// the view sees the backlog of each topic, and no event.
func (db *DB) createHealth(ctx context.Context) error {
	count := func(condition any) bson.M { return bson.M{"$sum": bson.M{"$cond": bson.A{condition, 1, 0}}} }
	inserted := bson.M{"$convert": bson.M{"input": "$seq", "to": "date", "onError": nil}}
	due := bson.M{"$convert": bson.M{"input": "$available_at", "to": "date", "onError": nil}}
	queued := bson.M{"$convert": bson.M{"input": "$queued_at", "to": "date", "onError": inserted, "onNull": inserted}}
	scheduled := bson.M{"$gt": bson.A{due, "$$NOW"}}
	age := bson.M{"$divide": bson.A{bson.M{"$subtract": bson.A{"$$NOW", bson.M{"$max": bson.A{queued, due}}}}, 1000}}
	counts := bson.M{
		"_id":                    "$topic",
		"pending_events":         count(bson.M{"$not": bson.A{scheduled}}),
		"oldest_pending_seconds": bson.M{"$max": age}, // that of a scheduled event is negative
		"held_events":            count("$held"),
		"scheduled_events":       count(scheduled),
	}
	dead := bson.A{bson.M{"$group": bson.M{"_id": "$topic", "dead_events": bson.M{"$sum": 1}}}}
	sums := bson.M{"_id": "$_id"}
	for _, column := range []string{"pending_events", "oldest_pending_seconds", "held_events", "scheduled_events", "dead_events"} {
		sums[column] = bson.M{"$sum": bson.M{"$max": bson.A{"$" + column, 0}}}
	}
	err := db.CreateView(ctx, db.Health.Name(), db.Outbox.Name(), bson.A{
		bson.M{"$group": counts},
		bson.M{"$unionWith": bson.M{"coll": db.Dead.Name(), "pipeline": dead}},
		bson.M{"$group": sums},
		bson.M{"$set": bson.M{"topic": bson.M{"$convert": bson.M{"input": "$_id", "to": "string", "onError": "", "onNull": ""}}}},
		bson.M{"$unset": "_id"},
	})
	if HasCode(err, CodeNamespaceExists) { // another migration was faster
		return nil
	}
	return err
}
