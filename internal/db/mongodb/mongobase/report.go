package mongobase

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

const (
	// reportRows is how many documents one count reads at most.
	reportRows = 10000
	// reportCounts is how many counts a report makes along one index.
	reportCounts = 20
)

// tally is what one count has found of a topic.
type tally struct {
	Topic     string `bson:"_id"`
	Rows      int64  `bson:"rows"`
	Future    int64  `bson:"future"`
	Oldest    int64  `bson:"oldest"` // milliseconds
	Blocked   int64  `bson:"blocked"`
	Cancelled int64  `bson:"cancelled"`
}

// Report counts the events by topic and state. A count that reached 10,000 is a lower bound and
// sets Estimated. Each count has its own snapshot, unless ctx has one.
func (db *DB) Report(ctx context.Context) (driver.Report, error) {
	return db.report(ctx, count{db.Outbox, Hot(), IndexHot, true})
}

// ReportFrom is Report for a caller who knows that all hot events below an id are [Unsorted]. It
// does not pass the deleted events there, unless it has to count a backlog by topic.
func (db *DB) ReportFrom(ctx context.Context, id storeapi.RowID) (driver.Report, error) {
	from, below := count{db.Outbox, Hot(), IndexSeq, false}, count{db.Outbox, Unsorted(), IndexUnsorted, false}
	from.filter["seq"], below.filter["seq"] = bson.M{"$gte": SeqOf(id)}, bson.M{"$lt": SeqOf(id)}
	r, err := db.report(ctx, from, below)
	if err == nil && r.Estimated && r.PendingEvents+r.ScheduledEvents-r.HeldEvents >= reportRows {
		return db.Report(ctx)
	}
	return r, err
}

// report takes the counts that together cover the hot events.
func (db *DB) report(ctx context.Context, hot ...count) (driver.Report, error) {
	r := driver.Report{Topics: []driver.TopicReport{}}
	topics := storeapi.Topics{}
	pending := func(t *driver.TopicReport, n tally) {
		t.PendingEvents += n.Rows - n.Future
		t.ScheduledEvents += n.Future
		t.OldestPendingSeconds = max(t.OldestPendingSeconds, float64(n.Oldest)/1000)
	}
	type part struct {
		count
		add func(*driver.TopicReport, tally)
	}
	parts := []part{
		{count{db.Outbox, Parked(), IndexParked, false}, pending},
		{count{db.Outbox, Held(), IndexHeld, true}, func(t *driver.TopicReport, n tally) {
			pending(t, n)
			t.HeldEvents += n.Rows
			r.BlockedKeys += n.Blocked
		}},
		{count{db.Dead, bson.M{}, IndexTime, false}, func(t *driver.TopicReport, n tally) {
			t.DeadEvents += n.Rows
			t.CancelledEvents += n.Cancelled
		}},
	}
	for _, c := range hot {
		parts = append(parts, part{c, pending})
	}
	for _, c := range parts {
		tallies, cut, err := c.all(ctx)
		if err != nil {
			return driver.Report{}, err
		}
		r.Estimated = r.Estimated || cut
		r.TopicsCut = r.TopicsCut || cut && c.index != IndexTime // dead letters are not pending
		for _, n := range tallies {
			c.add(topics.Of(n.Topic), n)
		}
	}
	return topics.AddTo(r), nil
}

// count counts the documents of one index.
type count struct {
	collection *mongo.Collection
	filter     bson.M
	index      string
	byTopic    bool // the index begins with the topic
}

// all goes on after a topic that has filled a count, so that a backlog hides no other topic.
func (c count) all(ctx context.Context) (all []tally, cut bool, err error) {
	for range reportCounts {
		some, err := c.once(ctx)
		var rows int64
		for _, n := range some {
			rows += n.Rows
		}
		if err != nil || rows < reportRows || !c.byTopic {
			return append(all, some...), cut || rows == reportRows, err
		}
		last := len(some) - 1
		if last == 0 {
			all, cut, c.filter["topic"] = append(all, some...), true, bson.M{"$gt": some[0].Topic}
		} else {
			all, c.filter["topic"] = append(all, some[:last]...), bson.M{"$gte": some[last].Topic}
		}
	}
	return all, true, nil
}

func (c count) once(ctx context.Context) ([]tally, error) {
	// A document that has bypassed the validator must not fail the report.
	as := func(to, field string, otherwise any) bson.M {
		return bson.M{"$convert": bson.M{"input": "$" + field, "to": to, "onError": otherwise, "onNull": otherwise}}
	}
	when := func(condition, then, otherwise any) bson.M {
		return bson.M{"$cond": bson.A{condition, then, otherwise}}
	}
	available := as("date", "available_at", nil)
	future := bson.M{"$and": bson.A{bson.M{"$gt": bson.A{available, "$$NOW"}}, bson.M{"$not": "$held"}, bson.M{"$not": "$queued_at"}}}
	since := bson.M{"$max": bson.A{as("date", "queued_at", as("date", "seq", "$$NOW")), available}}
	blocked := bson.M{"$and": bson.A{bson.M{"$in": bson.A{"$held", bson.A{"blocked", true}}}, bson.M{"$gt": bson.A{"$key", ""}}}}
	pipeline := bson.A{bson.M{"$match": c.filter}}
	if c.byTopic {
		pipeline = append(pipeline, bson.M{"$sort": Ascending("topic")})
	} else if c.index == IndexTime { // old dead letters must not hide a new one
		pipeline = append(pipeline, bson.M{"$sort": bson.M{"died_at": -1}})
	}
	pipeline = append(pipeline,
		bson.M{"$limit": reportRows},
		bson.M{"$group": bson.M{
			"_id": as("string", "topic", ""), "rows": bson.M{"$sum": 1}, "future": bson.M{"$sum": when(future, 1, 0)},
			"oldest": bson.M{"$max": bson.M{"$subtract": bson.A{"$$NOW", since}}}, "blocked": bson.M{"$addToSet": when(blocked, "$key", "$$REMOVE")},
			"cancelled": bson.M{"$sum": when(bson.M{"$eq": bson.A{"$cause_class", "cancelled"}}, 1, 0)},
		}},
		bson.M{"$set": bson.M{"blocked": bson.M{"$size": "$blocked"}}},
		bson.M{"$sort": Ascending("_id")},
	)
	cursor, err := Latest(c.collection).Aggregate(ctx, pipeline, options.Aggregate().SetHint(c.index))
	return All[tally](ctx, cursor, err)
}
