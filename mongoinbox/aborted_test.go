package mongoinbox_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/wire"
)

func TestHandler_ATransactionThatTheServerAbortsUsesAnAttempt(t *testing.T) {
	tier.Full(t)
	w, _ := newPrivateWorld(t, "--setParameter", "transactionLifetimeLimitSeconds=2")
	totals := w.db.Collection("totals")
	ids := []string{"ignores", "ignores and writes", "outlasts", "outlasts and writes", "outlasts in a query"}
	var events []wire.Event
	for _, id := range ids {
		events = append(events, wire.Event{Identity: id, Key: "k"})
	}
	q := w.queue(events...)
	w.start(q, func(ctx context.Context, tx *mongo.Session, e consumer.Event) error {
		err := w.count(ctx, tx, e)
		switch {
		case err != nil:
		case strings.HasPrefix(e.ID, "ignores"):
			_, _ = totals.InsertOne(ctx, bson.M{"_id": 1})
		case strings.HasSuffix(e.ID, "query"):
			err = totals.FindOne(ctx, bson.M{"$where": "while (true) sleep(100)"}).Err()
		default: // a write outside the transaction waits for its end
			_, err = totals.UpdateByID(t.Context(), 1, bson.M{"$inc": bson.M{"outside": 1}})
		}
		if err == nil && strings.HasSuffix(e.ID, "writes") {
			err = w.count(ctx, tx, e)
		}
		return err
	})
	w.drain(q)
	w.requireTotal(0)
	letters := mongotest.Documents(t, w.db, "inbox_dead", "_id")
	if len(letters) != len(ids) {
		t.Errorf("dead letters: %v", w.dead())
	}
	for _, letter := range letters {
		if !strings.Contains(letter.Lookup("cause").StringValue(), "transactionLifetimeLimitSeconds") {
			t.Errorf("no cause is named: %v", letter)
		}
	}
}

func TestHandler_AnElectionOrARestartUsesNoAttempt(t *testing.T) {
	tier.Full(t)
	w, server := newPrivateWorld(t)
	elect := func() {
		server.Run(t, "admin", bson.D{{Key: "replSetStepDown", Value: 1}, {Key: "force", Value: true}})
	}
	faults := map[string]func(){"commits": elect, "writes": elect, "hides the error": elect, "commits after a restart": server.Restart}
	w.useNoAttempt(faults)
}

func TestShardedCluster_AnElectionUsesNoAttempt(t *testing.T) {
	tier.Soak(t)
	cluster := testenv.StartMongoDBCluster(t, 1)
	w := worldAt(t, cluster.Database())
	cluster.Shard(w.db.Name()+".totals", 0)
	elect := func(shard int) func() {
		return func() {
			cluster.Shards[shard].Primary().Run(t, "admin", bson.D{{Key: "replSetStepDown", Value: 1}, {Key: "force", Value: true}})
			cluster.Shards[shard].Primary()
		}
	}
	w.useNoAttempt(map[string]func(){"commits": elect(1), "writes": elect(1), "hides the error": elect(1), "loses the inbox's shard": elect(0)})

	q := w.queue(wire.Event{Identity: "fails"}, wire.Event{Identity: "hides a failed write"})
	w.start(q, func(ctx context.Context, _ *mongo.Session, e consumer.Event) error {
		if e.ID != "fails" {
			_, _ = w.db.Collection("totals").InsertOne(ctx, bson.M{"_id": 1})
		}
		return errors.New("cannot count")
	})
	w.drain(q)
	if len(w.dead()) != 2 {
		t.Errorf("dead letters of the handler's own failures: %v", w.dead())
	}
}

// useNoAttempt strikes each of four faults once, in the transaction of the event with its name.
func (w *world) useNoAttempt(faults map[string]func()) {
	t := w.t
	var events []wire.Event
	for id := range faults {
		events = append(events, wire.Event{Identity: id, Key: "k"})
	}
	q := w.queue(events...)
	w.start(q, func(ctx context.Context, tx *mongo.Session, e consumer.Event) error {
		fault, first := faults[e.ID] // the events of a key take turns
		if err := w.count(ctx, tx, e); err != nil || !first {
			return err
		}
		delete(faults, e.ID)
		fault()
		testutil.Eventually(t, "the new primary", func() bool {
			_, err := w.db.Collection("probes").InsertOne(t.Context(), bson.M{})
			return err == nil
		})
		if strings.HasPrefix(e.ID, "commits") {
			return nil
		}
		if err := w.count(ctx, tx, e); e.ID == "writes" {
			return err
		}
		return errors.New("cannot count")
	})
	w.drain(q)
	if w.requireTotal(4); len(w.dead()) > 0 {
		t.Errorf("dead letters: %v", w.dead())
	}
}

func TestHandler_ANewTransactionOfTheHandlerIsNotCommitted(t *testing.T) {
	w := newWorld(t)
	q := w.queue(wire.Event{Identity: "1"}, wire.Event{Identity: "1"})
	w.start(q, func(ctx context.Context, tx *mongo.Session, e consumer.Event) error {
		return errors.Join(tx.AbortTransaction(ctx), tx.StartTransaction(), w.count(ctx, tx, e))
	})
	w.drain(q)
	if w.requireTotal(0); len(w.dead()) != 1 {
		t.Errorf("dead letters: %v", w.dead())
	}
}
