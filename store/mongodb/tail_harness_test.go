package mongodb

import (
	"context"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// tailBytes is the room of a test's stream.
const tailBytes = 4 << 20

// tailing is a Tail that runs, or has ended.
type tailing struct {
	*stream
	setup *setup
	ended chan struct{}
	err   error // once it has ended
}

// startTail returns when a Tail has started or ended. Its rows never become stale.
func (s *setup) startTail(t *testing.T, store *Store) *tailing {
	x, started := &tailing{setup: s, ended: make(chan struct{})}, make(chan struct{})
	store.freshFor = time.Hour
	go func() {
		defer close(x.ended)
		x.err = store.Tail(t.Context(), storeapi.Tail{
			Bytes: tailBytes, Timeout: storetest.Patience, Waiting: func(error) {}, Ring: func() {},
			Started: func(s storeapi.Stream) { x.stream = s.(*stream); close(started) },
		})
	}()
	t.Cleanup(func() { <-x.ended })
	select {
	case <-started:
	case <-x.ended:
	}
	return x
}

// inStep starts a stream and closes its first gap.
func (s *setup) inStep(t *testing.T) *tailing {
	t.Helper()
	x := s.startTail(t, s.open(t))
	if x.stream == nil {
		t.Fatal(x.err)
	}
	x.wantGap(t)
	return x
}

// catchUp waits until the stream has all commits so far.
func (x *tailing) catchUp(t *testing.T) {
	t.Helper()
	var now bson.Timestamp
	testutil.Must(t, x.setup.Snapshot(t.Context(), func(ctx context.Context) error {
		_, err := readPauses(ctx, x.setup.DB, false)
		now = mongo.SessionFromContext(ctx).SnapshotTime()
		return err
	}))
	testutil.Eventually(t, "the stream has caught up", func() bool {
		select {
		case <-x.ended:
			t.Fatalf("the stream has ended: %v", x.err)
		default:
		}
		return !x.floors.latest().reached.Before(now)
	})
}

func (x *tailing) next(t *testing.T, rows int, bytes int64) storeapi.Tailed {
	t.Helper()
	x.catchUp(t)
	out, err := x.Next(t.Context(), storeapi.StreamQuery{Rows: rows, Bytes: bytes})
	testutil.Must(t, err)
	return out
}

// wantRows reads the stream, and compares the payloads.
func (x *tailing) wantRows(t *testing.T, want ...string) storeapi.Tailed {
	t.Helper()
	out := x.next(t, 1000, 0)
	if wantPayloads(t, out.Rows, want...); out.Gap || out.More {
		t.Errorf("gap %v, more %v", out.Gap, out.More)
	}
	return out
}

// wantGap expects a gap until a fetch has closed it, and returns that fetch.
func (x *tailing) wantGap(t *testing.T) storeapi.Fetched {
	t.Helper()
	for range 2 {
		if out := x.next(t, 1000, 0); !out.Gap || len(out.Rows) > 0 {
			t.Fatalf("gap %v with %d rows, want a gap", out.Gap, len(out.Rows))
		}
	}
	f := x.fetch(t, storeapi.FetchQuery{})
	x.wantRows(t)
	return f
}

func (x *tailing) fetch(t *testing.T, q storeapi.FetchQuery) storeapi.Fetched {
	t.Helper()
	q.Rows, q.Tailing = 100_000, true
	f, err := x.store.Fetch(t.Context(), q)
	testutil.Must(t, err)
	return f
}

// failed waits for the end, and checks its kind.
func (x *tailing) failed(t *testing.T, kind string) {
	t.Helper()
	select {
	case <-x.ended:
	case <-time.After(storetest.Patience):
		t.Fatalf("still tailing, want %s", kind)
	}
	if got := errclass.TroubleOf(x.err); got != kind {
		t.Fatalf("%s: %v, want %s", got, x.err, kind)
	}
}

// loginAs makes the stores log in as a new user who may read and write the database, and may also
// do some actions on the outbox.
func (s *setup) loginAs(t *testing.T, server *testenv.MongoDBServer, user string, actions ...string) {
	t.Helper()
	on := func(collection string, actions ...string) bson.M {
		return bson.M{"resource": bson.M{"db": s.Name(), "collection": collection}, "actions": actions}
	}
	server.Run(t, s.Name(), bson.D{{Key: "createRole", Value: user}, {Key: "roles", Value: bson.A{}}, {Key: "privileges", Value: bson.A{
		on("", "find", "insert", "update", "remove", "listCollections", "listIndexes"), on(s.Outbox.Name(), append(actions, "find")...),
	}}})
	server.Run(t, s.Name(), bson.D{{Key: "createUser", Value: user}, {Key: "pwd", Value: testenv.Password}, {Key: "roles", Value: bson.A{user}}})
	s.change = func(c *Config) { c.URL = server.URL(user, s.Name()) }
}

// streams counts the change streams of the database.
func (s *setup) streams(t *testing.T) (n int) {
	t.Helper()
	cursor, err := s.Client().Database("admin", options.Database().SetReadConcern(readconcern.Local())).Aggregate(t.Context(), bson.A{
		bson.M{"$currentOp": bson.M{"idleCursors": true, "allUsers": true}},
		bson.M{"$match": bson.M{"cursor.tailable": true, "ns": bson.Regex{Pattern: "^" + s.Name() + `\.`}}},
		bson.M{"$group": bson.M{"_id": "$cursor.cursorId"}},
	})
	testutil.Must(t, each(t.Context(), cursor, err, func(bson.Raw) bool { n++; return true }))
	return n
}
