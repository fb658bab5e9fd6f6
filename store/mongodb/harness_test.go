package mongodb

import (
	"cmp"
	"context"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

func TestMain(m *testing.M) {
	testenv.OwnServers() // some tests read the operations and counters of a whole server
	m.Run()
}

// setup is a migrated database, and a client of the test's own.
type setup struct {
	*mongobase.DB
	url string
	// change is applied to the configuration of each store.
	change func(*Config)
}

// newSetup migrates a new database on the shared server.
func newSetup(t testing.TB) *setup {
	t.Helper()
	return setupAt(t, testenv.MongoDB(t).Database(t))
}

func setupAt(t testing.TB, url string) *setup {
	t.Helper()
	db, err := mongobase.Connect(t.Context(), url, mongobase.Options{ConnectTimeout: storetest.Patience})
	testutil.Must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	_, err = db.Up(t.Context())
	testutil.Must(t, err)
	return &setup{DB: db, url: url, change: func(*Config) {}}
}

// pool lends emptied databases to the subtests of one test, because a migration takes longer than
// most cases.
type pool struct {
	owner   *testing.T
	cluster *testenv.MongoDBCluster // nil for the shared server
	mu      sync.Mutex
	idle    []*setup
}

func (p *pool) take(t *testing.T) *setup {
	t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 && p.cluster != nil {
		p.idle = append(p.idle, acrossRouters(p.owner, p.cluster))
	}
	if len(p.idle) == 0 {
		p.idle = append(p.idle, newSetup(p.owner))
	}
	s := p.idle[0]
	p.idle = p.idle[1:]
	t.Cleanup(func() {
		if t.Failed() { // it may have left a transaction open
			return
		}
		for _, c := range []*mongo.Collection{s.Outbox, s.Delivered, s.Dead, s.Relay, s.Control} {
			_, err := c.DeleteMany(p.owner.Context(), bson.M{})
			testutil.Must(t, err)
		}
		_, err := s.Version.UpdateOne(p.owner.Context(), bson.M{}, bson.M{"$unset": bson.M{"lowest_release": ""}})
		testutil.Must(t, err)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.idle = append(p.idle, s)
	})
	return s
}

// store returns a store that is not open yet.
func (s *setup) store(t testing.TB, changes ...func(*Config)) *Store {
	t.Helper()
	cfg := Config{URL: s.url, StatementTimeout: storetest.Patience, ConnectTimeout: storetest.Patience}
	s.change(&cfg)
	for _, change := range changes {
		change(&cfg)
	}
	store, err := New(cfg)
	testutil.Must(t, err)
	t.Cleanup(func() { _ = store.Close() })
	return store
}

func (s *setup) open(t testing.TB, changes ...func(*Config)) *Store {
	t.Helper()
	store := s.store(t, changes...)
	_, err := store.Open(t.Context())
	testutil.Must(t, err)
	return store
}

func (s *setup) harness() storetest.Harness {
	with := func(change func(*Config)) func(testing.TB) storeapi.Store {
		return func(t testing.TB) storeapi.Store { return s.open(t, change) }
	}
	return storetest.Harness{
		Connect: with(func(*Config) {}),
		Begin:   func(t testing.TB) storetest.Tx { return s.begin(t) },
		Look:    s.look,
		Pause: func(t testing.TB, c storeapi.Control) {
			_, err := s.Control.InsertOne(t.Context(), mongobase.Pause{ID: mongobase.PauseID{Kind: c.Kind, Name: c.Name}, By: c.By, Reason: c.Reason, Since: time.Now()})
			testutil.Must(t, err)
		},
		Caps: storetest.Caps{
			Lanes: true, Writers: true, AnyKey: true, WithoutKeys: true, Probes: true, Floors: true, RefuseCopies: s.refuseCopies,
			LockRow:        s.lockRow,
			ShortRetention: with(func(c *Config) { c.Retention, c.DeadRetention = time.Second, time.Second }),
			NoRetention:    with(func(c *Config) { c.Retention = NoRetention }),
		},
	}
}

func (s *setup) lockRow(t testing.TB, row storeapi.Row) (unlock func()) {
	session, err := s.Client().StartSession()
	testutil.Must(t, err)
	testutil.Must(t, session.StartTransaction())
	_, err = s.Outbox.UpdateOne(mongo.NewSessionContext(t.Context(), session), bson.M{"event_id": mongobase.UUID(row.EventID)}, bson.M{"$set": bson.M{"type": "edited"}})
	testutil.Must(t, err)
	return sync.OnceFunc(func() { session.EndSession(context.WithoutCancel(t.Context())) })
}

// document returns a row as a writer inserts it.
func document(r *storeapi.Row) bson.M {
	r.EventID, r.ContentType = cmp.Or(r.EventID, outbox.NewID()), cmp.Or(r.ContentType, "application/json")
	doc := bson.M{
		"_id": bson.NewObjectID(), "seq": bson.Timestamp{}, "event_id": mongobase.UUID(r.EventID), "lane": int32(storeapi.LaneOf(r.Key.Key, r.EventID)),
		"topic": r.Topic, "key": r.Key.Key, "payload": r.Payload, "content_type": r.ContentType, "created_at": time.Now(),
	}
	optional := func(present bool, name string, value any) {
		if present {
			doc[name] = value
		}
	}
	optional(r.Type != "", "type", r.Type)
	optional(r.SchemaVersion != 0, "schema_version", r.SchemaVersion)
	optional(r.SubjectVersion != 0, "subject_version", r.SubjectVersion)
	optional(len(r.Headers) > 0, "headers", r.Headers)
	optional(!r.Available.IsZero(), "available_at", r.Available)
	return doc
}

// tx is a writer's transaction.
type tx struct {
	*setup
	session *mongo.Session
}

func (s *setup) begin(t testing.TB) tx {
	t.Helper()
	session, err := s.Client().StartSession()
	testutil.Must(t, err)
	t.Cleanup(func() { session.EndSession(context.Background()) })
	testutil.Must(t, session.StartTransaction())
	return tx{s, session}
}

func (x tx) context(t testing.TB) context.Context {
	return mongo.NewSessionContext(t.Context(), x.session)
}

func (x tx) Insert(t testing.TB, rows ...storeapi.Row) []storeapi.Row {
	t.Helper()
	rows, err := x.insertRows(x.context(t), rows)
	testutil.Must(t, err)
	return rows
}

// insertRows returns a copy of the rows with their ids.
func (s *setup) insertRows(ctx context.Context, rows []storeapi.Row) ([]storeapi.Row, error) {
	rows = append([]storeapi.Row{}, rows...)
	docs, ids, places := make([]any, len(rows)), make(bson.A, len(rows)), map[outbox.ID]int{}
	for i := range rows {
		doc := document(&rows[i])
		docs[i], ids[i], places[rows[i].EventID] = doc, doc["_id"], i
	}
	if _, err := s.Outbox.InsertMany(ctx, docs); err != nil {
		return nil, err
	}
	stored, err := decodeAll(ctx, s.DB, bson.M{"_id": bson.M{"$in": ids}}, options.Find(), "seq", "event_id")
	for _, e := range stored {
		rows[places[e.EventID]].ID = e.ID
	}
	return rows, err
}

func (x tx) Commit(t testing.TB) {
	t.Helper()
	testutil.Must(t, x.session.CommitTransaction(t.Context()))
}

func (x tx) Rollback(t testing.TB) {
	t.Helper()
	testutil.Must(t, x.session.AbortTransaction(t.Context()))
}

// write commits rows in one transaction. Like an application, it repeats that after a transient error,
// such as a cache that other tests have filled.
func (s *setup) write(t testing.TB, rows ...storeapi.Row) (written []storeapi.Row) {
	t.Helper()
	session, err := s.Client().StartSession()
	testutil.Must(t, err)
	defer session.EndSession(t.Context())
	_, err = session.WithTransaction(t.Context(), func(ctx context.Context) (_ any, err error) {
		written, err = s.insertRows(ctx, rows)
		return nil, err
	})
	testutil.Must(t, err)
	return written
}

func (s *setup) events(t testing.TB, c *mongo.Collection) (events []mongobase.Event) {
	t.Helper()
	cursor, err := c.Find(t.Context(), bson.M{}, options.Find().SetSort(bson.M{"seq": 1}))
	testutil.Must(t, each(t.Context(), cursor, err, func(doc bson.Raw) bool {
		events = append(events, mongobase.Decode(doc))
		return true
	}))
	return events
}

func (s *setup) look(t testing.TB) (x storetest.Tables) {
	t.Helper()
	for _, e := range s.events(t, s.Outbox) {
		x.Pending = append(x.Pending, storetest.Record{Row: e.Row, Held: e.Held, Retry: e.Retry})
	}
	for _, e := range s.events(t, s.Delivered) {
		x.Delivered = append(x.Delivered, e.Row)
	}
	for _, e := range s.events(t, s.Dead) {
		x.Dead = append(x.Dead, storetest.Dead{Row: e.Row, Class: e.Class, Cause: e.Cause})
	}
	x.Controls = s.controls(t)
	return x
}

// profile calls f, and then visit for each operation that the database has run meanwhile.
func (s *setup) profile(t testing.TB, f func(), visit func(operation bson.Raw)) {
	t.Helper()
	ctx, log := t.Context(), s.Collection("system.profile")
	testutil.Must(t, s.RunCommand(ctx, bson.M{"drop": log.Name()}).Err())
	testutil.Must(t, s.RunCommand(ctx, bson.D{{Key: "create", Value: log.Name()}, {Key: "capped", Value: true}, {Key: "size", Value: 64 << 20}}).Err())
	testutil.Must(t, s.RunCommand(ctx, bson.M{"profile": 2}).Err())
	f()
	testutil.Must(t, s.RunCommand(ctx, bson.M{"profile": 0}).Err())
	cursor, err := log.Find(ctx, bson.M{})
	testutil.Must(t, each(ctx, cursor, err, func(doc bson.Raw) bool {
		visit(doc)
		return true
	}))
}
