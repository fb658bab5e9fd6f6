package mongoinbox_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/mongoinbox"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

type apply = func(ctx context.Context, tx *mongo.Session, e consumer.Event) error

// world is a database whose handlers count in one document, so that they conflict.
type world struct {
	t   *testing.T
	db  *mongo.Database
	url string
	log testutil.Buffer
}

func newWorld(t *testing.T) *world {
	t.Parallel()
	db, url := mongotest.Migrated(t)
	w := &world{t: t, db: db, url: url}
	_, err := db.Collection("totals").InsertOne(t.Context(), bson.M{"_id": 1, "n": 0})
	testutil.Must(t, err)
	return w
}

// newPrivateWorld has a server of its own, with further command-line options.
func newPrivateWorld(t *testing.T, flags ...string) (*world, *testenv.MongoDBServer) {
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Options: flags})
	return worldAt(t, server.Database(t)), server
}

func worldAt(t *testing.T, url string) *world {
	w := &world{t: t, url: url}
	w.db = mongotest.Open(t, w.url)
	for _, name := range []string{"inbox", "inbox_dead"} {
		testutil.Must(t, w.db.CreateCollection(t.Context(), name))
	}
	_, err := w.db.Collection("totals").InsertOne(t.Context(), bson.M{"_id": 1, "n": 0})
	testutil.Must(t, err)
	return w
}

func (w *world) count(ctx context.Context, _ *mongo.Session, _ consumer.Event) error {
	_, err := w.db.Collection("totals").UpdateByID(ctx, 1, bson.M{"$inc": bson.M{"n": 1}})
	return err
}

func (w *world) requireTotal(want int32) {
	w.t.Helper()
	if got := mongotest.Documents(w.t, w.db, "totals", "_id")[0].Lookup("n").Int32(); got != want {
		w.t.Errorf("%d events were applied, want %d\n%s", got, want, w.log.String())
	}
}

// dead returns the class of each dead letter by its id.
func (w *world) dead() map[string]string {
	classes := map[string]string{}
	for _, doc := range mongotest.Documents(w.t, w.db, "inbox_dead", "_id") {
		classes[doc.Lookup("_id", "event").StringValue()] = doc.Lookup("class").StringValue()
	}
	return classes
}

func (w *world) queue(events ...wire.Event) *memory.Queue {
	q := memory.New(0)
	encoder, err := wire.New(wire.CloudEvents, "")
	testutil.Must(w.t, err)
	for _, e := range events {
		e.Database, e.Topic, e.Key = "shop", "orders", cmp.Or(e.Key, e.Identity)
		m, err := encoder.Encode(&e)
		testutil.Must(w.t, err)
		q.Send("orders", m)
	}
	return q
}

// start runs a consumer until the test ends. One rejection makes a dead letter.
func (w *world) start(q *memory.Queue, handler apply, changes ...func(*consumer.Config)) *consumer.Consumer {
	cfg := consumer.Config{Name: "billing", Client: q.Open(), Handler: mongoinbox.Handler(w.db, handler), MaxAttempts: 1, Logger: w.log.Logger()}
	for _, change := range changes {
		change(&cfg)
	}
	c, err := consumer.New(cfg)
	testutil.Must(w.t, err)
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.Run(w.t.Context()); err != nil {
			w.t.Error(err)
		}
	})
	w.t.Cleanup(running.Wait)
	return c
}

func (w *world) drain(queues ...*memory.Queue) {
	w.t.Helper()
	for _, q := range queues {
		testutil.Eventually(w.t, "an empty queue", func() bool { return q.Len() == 0 })
	}
}

// connect replaces the client with one that has other options.
func (w *world) connect(o *options.ClientOptions) {
	client, err := mongo.Connect(options.Client().ApplyURI(w.url), o)
	testutil.Must(w.t, err)
	w.t.Cleanup(func() { _ = client.Disconnect(context.Background()) })
	w.db = client.Database(w.db.Name())
}

func TestHandler_RacingConsumersApplyEachEventOnce(t *testing.T) {
	w := newWorld(t)
	var events []wire.Event
	for i := range 20 {
		events = append(events, wire.Event{Identity: fmt.Sprint(i), Key: fmt.Sprint(i % 3)})
	}
	first, second := w.queue(events...), w.queue(events...)
	w.start(first, w.count)
	w.start(second, w.count)
	w.drain(first, second)
	w.requireTotal(20)
	if dead := w.dead(); len(dead) > 0 {
		t.Errorf("conflicts were counted as attempts: %v", dead)
	}
}

func TestHandler_CommitsWithAMajorityAlsoForADuplicate(t *testing.T) {
	w := newWorld(t)
	var commits atomic.Int32
	w.url += "?w=1&readPreference=secondaryPreferred"
	w.connect(options.Client().SetMonitor(&event.CommandMonitor{Started: func(_ context.Context, e *event.CommandStartedEvent) {
		if concern, _ := e.Command.Lookup("writeConcern", "w").StringValueOK(); e.CommandName == "commitTransaction" && concern == "majority" {
			commits.Add(1)
		}
	}}))
	q := w.queue(wire.Event{Identity: "1"}, wire.Event{Identity: "1"})
	w.start(q, w.count)
	w.drain(q)
	if w.requireTotal(1); commits.Load() != 2 {
		t.Errorf("%d commits with a majority, want 2", commits.Load())
	}
}

func TestHandler_ADeadLetterIsRevivedAsItWasReceived(t *testing.T) {
	w := newWorld(t)
	var mu sync.Mutex
	rejected := map[string]consumer.Event{}
	q := w.queue(
		wire.Event{Identity: "odd", Key: "$key", Type: "$type", ContentType: "text/plain", Payload: []byte("$\x00\xff"), Headers: map[string]string{"$ref": "$x", "a.b": "c"}},
		wire.Event{Identity: "empty", ContentType: "text/plain", Payload: []byte{}},
		wire.Event{Identity: "tombstone"})
	q.Send("orders", wire.Message{Headers: map[string]string{"nul\x00": "\xff", "": ""}, Payload: []byte("no event")})
	c := w.start(q, func(ctx context.Context, tx *mongo.Session, e consumer.Event) error {
		if err := w.count(ctx, tx, e); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		before, again := rejected[e.ID]
		if !again {
			rejected[e.ID] = e
			return relay.Permanent(errors.New("$no stock"))
		}
		if !reflect.DeepEqual(e, before) {
			t.Errorf("revived %+v, want %+v", e, before)
		}
		return nil
	})
	w.drain(q)
	if w.requireTotal(0); len(w.dead()) != 4 {
		t.Fatalf("dead letters: %v", w.dead())
	}
	for _, id := range []string{"odd", "empty", "tombstone"} {
		testutil.Must(t, c.Revive(t.Context(), id))
		if err := c.Revive(t.Context(), id); !errors.Is(err, consumer.ErrNotDead) {
			t.Errorf("second revival of %s: %v", id, err)
		}
	}
	w.requireTotal(3)
}

func TestHandler_CountsCrashesAndSkipsStaleVersions(t *testing.T) {
	w := newWorld(t)
	for id, crashes := range map[string]int32{"suspect": 1, "killer": 2} {
		_, err := w.db.Collection("inbox_crash").InsertOne(t.Context(), bson.M{"_id": bson.D{{Key: "consumer", Value: "billing"}, {Key: "event", Value: id}}, "crashes": crashes})
		testutil.Must(t, err)
	}
	q := w.queue(wire.Event{Identity: "suspect"}, wire.Event{Identity: "killer"},
		wire.Event{Identity: "new", Key: "k", SubjectVersion: 2}, wire.Event{Identity: "stale", Key: "k", SubjectVersion: 1})
	w.start(q, w.count, func(cfg *consumer.Config) { cfg.MaxCrashes, cfg.Inbox.Versions = 1, inbox.VersionsSkipStale })
	w.drain(q)
	w.requireTotal(2)
	if dead, notes := w.dead(), mongotest.Documents(t, w.db, "inbox_crash", "_id"); len(dead) != 1 || dead["killer"] != "crash" || len(notes) != 0 {
		t.Errorf("dead letters %v, crash counts %v", dead, notes)
	}
}

func TestHandler_RespectsTheVersionsOfEventsThatNamedNoTopic(t *testing.T) {
	tier.Full(t)
	w, q := newWorld(t), memory.New(0)
	for _, e := range [][3]string{{"17", "5", ""}, {"17", "4", "orders"}, {"17", "6", "orders"}, {"18", "1", "orders"}} {
		q.Send("/hook", wire.Message{Headers: map[string]string{
			"ce-specversion": "1.0", "ce-id": e[1], "ce-subject": e[0], "ce-subjectversion": e[1], "postrider-topic": e[2],
		}})
	}
	w.start(q, w.count, func(cfg *consumer.Config) { cfg.Inbox.Versions = inbox.VersionsSkipStale })
	w.drain(q)
	w.requireTotal(3)
}

func TestHandler_NoticesWhatAHandlerDoesToItsTransaction(t *testing.T) {
	w := newWorld(t)
	var ignored atomic.Bool
	q := w.queue(wire.Event{Identity: "ignores an error", Key: "k"}, wire.Event{Identity: "aborts", Key: "k"}, wire.Event{Identity: "commits", Key: "k"})
	w.start(q, func(ctx context.Context, tx *mongo.Session, e consumer.Event) error {
		switch e.ID {
		case "aborts":
			return tx.AbortTransaction(ctx)
		case "commits":
			return tx.CommitTransaction(ctx)
		}
		err := w.count(ctx, tx, e)
		if !ignored.Swap(true) {
			_, _ = w.db.Collection("totals").InsertOne(ctx, bson.M{"_id": 1})
		}
		return err
	})
	w.drain(q)
	w.requireTotal(1)
	if dead := w.dead(); len(dead) != 2 || dead["aborts"] == "" || dead["commits"] == "" || !strings.Contains(w.log.String(), "ignored a failed write") {
		t.Errorf("dead letters: %v\n%s", dead, w.log.String())
	}
}

func TestHandler_AFailoverUsesNoAttempt(t *testing.T) {
	tier.Full(t)
	w, server := newPrivateWorld(t)
	faults := map[string]bson.M{
		"step-down":   {"failCommands": bson.A{"update"}, "errorCode": 189},
		"lost socket": {"failCommands": bson.A{"update"}, "closeConnection": true},
		"lost commit": {"failCommands": bson.A{"commitTransaction"}, "closeConnection": true},
		"no majority": {"failCommands": bson.A{"commitTransaction"}, "writeConcernError": bson.M{"code": 64, "errmsg": "timed out"}},
	}
	var events []wire.Event
	for id := range faults {
		events = append(events, wire.Event{Identity: id, Key: "k"})
	}
	q := w.queue(events...)
	w.start(q, func(ctx context.Context, tx *mongo.Session, e consumer.Event) error {
		if fault, ok := faults[e.ID]; ok { // the events of a key take turns
			delete(faults, e.ID)
			server.Run(t, "admin", bson.D{{Key: "configureFailPoint", Value: "failCommand"}, {Key: "mode", Value: bson.M{"times": 2}}, {Key: "data", Value: fault}})
		}
		return w.count(ctx, tx, e)
	})
	w.drain(q)
	if w.requireTotal(4); len(w.dead()) > 0 {
		t.Errorf("dead letters: %v", w.dead())
	}
}

func TestHandler_SaysWhatADatabaseLacks(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	standalone := mongotest.Open(t, testenv.StartMongoDB(t, testenv.MongoDBConfig{Standalone: true}).Database(t))
	testutil.Must(t, standalone.CreateCollection(t.Context(), "inbox"))
	for want, db := range map[string]*mongo.Database{"postrider migrate up": mongotest.Open(t, testenv.MongoDB(t).Database(t)), "need a replica set": standalone} {
		c, err := consumer.New(consumer.Config{Name: "billing", Client: memory.New(0).Open(), Handler: mongoinbox.Handler(db, nil)})
		testutil.Must(t, err)
		if err := c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// internal/test/vectors checks Process further.
func TestInbox_ForgetsAndPrunesOnlyItsConsumersEvents(t *testing.T) {
	w := newWorld(t)
	box, err := mongoinbox.New(w.db, inbox.Config{Names: outbox.Names{Inbox: "inbox"}})
	testutil.Must(t, err)
	nothing := func(context.Context) error { return nil }
	_, processErr := box.Process(t.Context(), "billing", inbox.Message{ID: "1"}, nothing)
	_, forgetErr := box.Forget(t.Context(), "billing", "1")
	if !errors.Is(processErr, inbox.ErrNoTransaction) || !errors.Is(forgetErr, inbox.ErrNoTransaction) {
		t.Errorf("outside a transaction: %v; %v", processErr, forgetErr)
	}
	process := func() (fresh []string) {
		testutil.Must(t, mongotest.Transact(t, w.db, func(ctx context.Context) error {
			fresh = nil
			for _, name := range []string{"billing", "mail"} {
				for _, id := range []string{"old", "forgotten", "kept"} {
					if applied, err := box.Process(ctx, name, inbox.Message{ID: id}, nothing); err != nil {
						return err
					} else if applied {
						fresh = append(fresh, name+" "+id)
					}
				}
			}
			return nil
		}))
		return fresh
	}
	process()
	_, err = w.db.Collection("inbox").UpdateMany(t.Context(), bson.M{"_id.event": "old"}, bson.M{"$set": bson.M{"applied_at": time.Now().Add(-26 * time.Hour)}})
	testutil.Must(t, err)
	if _, err := box.Prune(t.Context(), "billing", inbox.Retention{Keep: time.Hour, Redelivery: time.Hour}); !errors.Is(err, inbox.ErrRetention) {
		t.Errorf("a short retention: %v", err)
	}
	pruned, err := box.Prune(t.Context(), "billing", inbox.Retention{Redelivery: time.Hour})
	testutil.Must(t, err)
	var forgotten int64
	testutil.Must(t, mongotest.Transact(t, w.db, func(ctx context.Context) (err error) {
		forgotten, err = box.Forget(ctx, "billing", "forgotten", "unknown")
		return err
	}))
	if got := fmt.Sprint(pruned, forgotten, process()); got != "1 1 [billing old billing forgotten]" {
		t.Errorf("pruned, forgotten and applied again: %s", got)
	}
}
