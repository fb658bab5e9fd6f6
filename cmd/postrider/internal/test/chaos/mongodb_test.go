//go:build linux

package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
)

// The rounds of the core with the outbox in MongoDB: two by default, and each fault in the soak.
func TestChaos_MongoDB(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, f := range faults {
		if f.needs != nil || !tier.Soaking() && f.name != "the database crashes" && f.name != "a relay is killed" {
			continue
		}
		t.Run(f.name, func(t *testing.T) {
			t.Parallel()
			newStage(t, plan{mongoMembers: 1}).play(f)
		})
	}
}

// Each round meets every kind of failover, and then several other faults and failovers at once.
func TestChaos_MongoDBFailovers(t *testing.T) {
	tier.Soak(t)
	for n := range tier.Scale(1, 10) {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			s := newStage(t, plan{mongoMembers: 3, slowWriters: true, seed: cmp.Or(seedFromEnvironment()+uint64(n), 1)})
			s.playRandom(failovers...)
		})
	}
}

// failovers are the faults of a replica set of three. Each heals when there is a primary again.
var failovers = []fault{
	{name: "the primary steps down", uses: []string{"database"}, strike: func(s *stage) func() {
		s.mongo.set.StepDown()
		return func() { s.mongo.set.Primary() }
	}},
	{name: "the primary is killed", uses: []string{"database"}, leases: 2, strike: func(s *stage) func() {
		old := s.mongo.set.Primary()
		old.Kill()
		return func() { s.mongo.set.Primary(); old.Start() }
	}},
	{name: "the primary is paused", uses: []string{"database"}, leases: 3, strike: func(s *stage) func() {
		old := s.mongo.set.Primary()
		old.Pause()
		return func() { old.Resume(); s.mongo.set.Primary() }
	}},
	{name: "a failover loses commits", uses: []string{"database"}, strike: loseCommits},
}

// loseCommits lets the primary accept commits alone, and then fails over without them. No relay may
// have published their events.
func loseCommits(s *stage) func() {
	old := s.mongo.set.Primary()
	others := slices.DeleteFunc(slices.Clone(s.mongo.set.Members), func(m *testenv.MongoDBServer) bool { return m == old })
	// A writer that waits for a majority would commit nothing more, so they stop waiting first.
	before := s.mongo.unreplicated.Load()
	s.mongo.alone.Store(true)
	s.until("the writers commit with w: 1", func() bool { return s.mongo.unreplicated.Load() > before+20 })
	for _, m := range others {
		m.Kill()
	}
	before = s.mongo.unreplicated.Load()
	time.Sleep(time.Second) // the fault lasts for less than the primary needs to miss its majority
	old.Kill()
	s.mongo.alone.Store(false)
	s.note("%d transactions were committed on the primary alone", s.mongo.unreplicated.Load()-before)
	for _, m := range others {
		m.Start()
	}
	return func() { s.mongo.set.Primary(); old.Start() }
}

// mongodb is the database of a stage, with the client of the writers and the checker.
type mongodb struct {
	*mongobase.DB
	url string
	one *testenv.MongoDBServer
	set *testenv.MongoDBSet // in its place
	// cluster is nil unless set is a shard. routers are then a client for each of its routers.
	cluster *testenv.MongoDBCluster
	routers []*mongobase.DB
	// alone makes the writers commit with w: 1, and unreplicated counts those commits.
	alone        atomic.Bool
	unreplicated atomic.Int64
}

func newMongoDB(s *stage) *mongodb {
	s.Helper()
	m := &mongodb{}
	switch {
	case s.plan.sharded:
		m.cluster = testenv.StartMongoDBCluster(s.T, s.plan.mongoMembers)
		m.set, m.url = m.cluster.Shards[0], m.cluster.Database()
	case s.plan.mongoMembers > 1:
		m.set = testenv.StartMongoDBSet(s.T)
		m.url = m.set.Database()
	default:
		m.one = testenv.StartMongoDB(s.T, testenv.MongoDBConfig{})
		m.url = m.one.Database(s.T)
	}
	postrider(s.T, "migrate", "up", "--database", m.url)
	var err error
	if m.DB, err = mongobase.Connect(s.Context(), m.url, mongobase.Options{}); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = m.Close() })
	var all []any
	for n := range accounts {
		all = append(all, bson.M{"_id": fmt.Sprint("account-", n+1), "version": int64(0)})
	}
	_, err = m.Collection("account").InsertMany(s.Context(), all)
	if err := errors.Join(err, m.CreateCollection(s.Context(), "truth")); err != nil {
		s.Fatal(err)
	}
	if m.cluster != nil {
		m.spreadAccounts(s)
	}
	return m
}

// ask repeats a read until the database answers.
func (m *mongodb) ask(s *stage, what string, read func(context.Context) error) {
	s.Helper()
	s.until("the database answers about "+what, func() bool {
		ctx, cancel := context.WithTimeout(s.Context(), 10*time.Second)
		defer cancel()
		return m.Snapshot(ctx, read) == nil
	})
}

func (m *mongodb) count(s *stage, c *mongo.Collection, filter bson.M) int {
	s.Helper()
	var n int64
	m.ask(s, c.Name(), func(ctx context.Context) (err error) {
		n, err = c.CountDocuments(ctx, filter)
		return err
	})
	return int(n)
}

// owners returns the number of relays that own lanes, or 0 if a lane is free.
func (m *mongodb) owners(s *stage) (n int) {
	s.Helper()
	var leases []mongobase.Lease
	m.ask(s, "the leases", func(ctx context.Context) (err error) {
		leases, err = m.Leases(ctx)
		return err
	})
	var owned driver.Lanes
	for _, l := range leases {
		owned, n = owned.Union(l.Member().Lanes), n+min(len(l.Lanes), 1)
	}
	if owned != storeapi.AllLanes {
		return 0
	}
	return n
}

// awaitSettled returns when the events that have been written so far are settled, or are scheduled.
func (m *mongodb) awaitSettled(s *stage) {
	s.Helper()
	earlier := bson.M{"created_at": bson.M{"$lt": time.Now()}, "available_at": nil}
	s.until("events are settled", func() bool { return m.count(s, m.Outbox, earlier) == 0 })
}

func (m *mongodb) pending(s *stage) int { return m.count(s, m.Outbox, bson.M{}) }

func (m *mongodb) leftovers(s *stage) leftovers {
	s.Helper()
	var distinct []struct{ N int }
	once := bson.D{{Key: "event", Value: "$event_id"}}
	if s.plan.branches {
		once = append(once, bson.E{Key: "topic", Value: "$topic"})
	}
	m.ask(s, "the history", func(ctx context.Context) error {
		cursor, err := m.Delivered.Aggregate(ctx, bson.A{bson.M{"$group": bson.M{"_id": once}}, bson.M{"$count": "n"}})
		if err != nil {
			return err
		}
		return cursor.All(ctx, &distinct)
	})
	left := leftovers{
		pending: m.pending(s), dead: m.count(s, m.Dead, bson.M{}),
		attempted: m.count(s, m.Delivered, bson.M{"attempts": bson.M{"$gt": 0}}), history: m.count(s, m.Delivered, bson.M{}),
	}
	for _, d := range distinct {
		left.twice = left.history - d.N
	}
	return left
}

// truthDocument is a committed event in the collection truth.
type truthDocument struct {
	ID         string `bson:"_id"`
	Topic, Key string
	Version    int64
	Due        *time.Time
}

func (m *mongodb) truth(s *stage) map[string]fact {
	s.Helper()
	var all []truthDocument
	m.ask(s, "the truth", func(ctx context.Context) error {
		cursor, err := m.Collection("truth").Find(ctx, bson.M{})
		if err != nil {
			return err
		}
		return cursor.All(ctx, &all)
	})
	facts := map[string]fact{}
	for _, d := range all {
		facts[d.ID] = fact{d.Topic, d.Key, d.Version, d.Due}
	}
	return facts
}

// transactionMongoDB is transaction for MongoDB. A writer that meets another at an account gets an
// error instead of waiting.
func (w *writer) transactionMongoDB(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	m := w.stage.mongo
	db := m.DB
	if len(m.routers) > 0 {
		db = m.routers[w.rng.IntN(len(m.routers))]
	}
	session, err := db.Client().StartSession()
	if err != nil {
		return err
	}
	defer func() { // this aborts the transaction, which would otherwise lock its accounts for a minute
		ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		session.EndSession(ending)
	}()
	concern, alone := writeconcern.Majority(), m.alone.Load()
	if alone {
		concern = writeconcern.W1()
	}
	if err := session.StartTransaction(options.Transaction().SetWriteConcern(concern)); err != nil {
		return err
	}
	ctx = mongo.NewSessionContext(ctx, session)
	changes, err := w.changesMongoDB(ctx, db)
	if err != nil {
		return err
	}
	ids, err := w.insertMongoDB(ctx, db, changes)
	if w.linger(); err != nil || w.rng.IntN(10) == 0 {
		return err
	}
	w.stage.ledger.put(ids, unknown)
	if err := session.CommitTransaction(ctx); err != nil {
		return err
	}
	if alone { // a failover may undo it
		m.unreplicated.Add(1)
	} else {
		w.stage.ledger.put(ids, committed)
	}
	return nil
}

func (w *writer) changesMongoDB(ctx context.Context, db *mongobase.DB) (changes []change, err error) {
	for _, n := range w.accounts() {
		name, events := fmt.Sprint("account-", n), 1+w.rng.Int64N(3)
		var before struct{ Version int64 }
		raise := bson.M{"$inc": bson.M{"version": events}}
		if err := db.Collection("account").FindOneAndUpdate(ctx, bson.M{"_id": name}, raise).Decode(&before); err != nil {
			return nil, err
		}
		for i := range events {
			changes = append(changes, w.event(name, before.Version+1+i))
		}
	}
	if w.rng.IntN(5) == 0 {
		changes = append(changes, w.event("", 0))
	}
	if w.rng.IntN(10) == 0 {
		c := w.event(fmt.Sprintf("later-%d", w.rng.IntN(5)), 0)
		c.event.AvailableAt = time.Now().Add(time.Duration(w.rng.IntN(1500)) * time.Millisecond)
		changes = append(changes, c)
	}
	return changes, nil
}

// insertMongoDB writes events with the plain insert of the manual, and notes them in the truth.
func (w *writer) insertMongoDB(ctx context.Context, db *mongobase.DB, changes []change) (ids []string, err error) {
	var events, truths []any
	for _, c := range changes {
		e := c.event
		doc := bson.M{
			"seq": bson.Timestamp{}, "event_id": mongobase.UUID(e.ID), "lane": int32(storeapi.LaneOf(e.Key, e.ID)),
			"topic": e.Topic, "key": e.Key, "payload": e.Payload, "subject_version": c.version, "created_at": time.Now(),
		}
		truth := truthDocument{ID: e.ID.String(), Topic: e.Topic, Key: e.Key, Version: c.version}
		if !e.AvailableAt.IsZero() {
			doc["available_at"], truth.Due = e.AvailableAt, &e.AvailableAt
		}
		ids, events, truths = append(ids, truth.ID), append(events, doc), append(truths, truth)
	}
	w.stage.ledger.put(ids, rolledBack)
	if _, err = db.Outbox.InsertMany(ctx, events); err == nil {
		_, err = db.Collection("truth").InsertMany(ctx, truths)
	}
	return ids, err
}
