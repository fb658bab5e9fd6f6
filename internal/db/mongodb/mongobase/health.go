package mongobase

import (
	"context"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/naming"
)

// hasEarlierHealth reports whether the health view is that of a release without the field branch.
func (c catalog) hasEarlierHealth(db *DB) bool {
	view := c[db.Health.Name()].Options
	return view.ViewOn == db.Outbox.Name() && !slices.ContainsFunc(view.Pipeline, func(stage bson.Raw) bool {
		return !stage.Lookup("$set", "branch").IsZero()
	})
}

// completeHealth creates the health view or replaces an earlier one, and reports whether it did.
// It drops the view because the role readWrite lacks collMod. Privileges go by name, so they stay.
func (c catalog) completeHealth(ctx context.Context, db *DB) (changed bool, err error) {
	if c.hasEarlierHealth(db) {
		if err := db.Health.Drop(ctx); err != nil {
			return false, err
		}
	} else if _, exists := c[db.Health.Name()]; exists {
		return false, nil
	}
	return true, db.createHealth(ctx)
}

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
	stored := bson.M{"$convert": bson.M{"input": "$_id", "to": "string", "onError": "", "onNull": ""}}
	parts := bson.M{"$split": bson.A{stored, naming.CopyTopic("", "")}}
	branch := bson.M{"$ifNull": bson.A{bson.M{"$arrayElemAt": bson.A{parts, 1}}, ""}}
	err := db.CreateView(ctx, db.Health.Name(), db.Outbox.Name(), bson.A{
		bson.M{"$group": counts},
		bson.M{"$unionWith": bson.M{"coll": db.Dead.Name(), "pipeline": dead}},
		bson.M{"$group": sums},
		bson.M{"$set": bson.M{"topic": bson.M{"$first": parts}, "branch": branch}},
		bson.M{"$unset": "_id"},
	})
	if HasCode(err, CodeNamespaceExists) { // another migration was faster
		return nil
	}
	return err
}
