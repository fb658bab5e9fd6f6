package mongodb

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/spec"
)

// series writes numbered events of one key, and checks what a relay has sent of them.
type series struct {
	*setup
	relay   running
	written []string
}

func (s *setup) series(t *testing.T, store *Store, changes ...func(*spec.Config)) *series {
	t.Helper()
	store.freshFor *= 1000 // a slow machine must not keep the stream from being used
	x := &series{setup: s, relay: runRelay(t, store, changes...)}
	x.streamsAgain(t)
	return x
}

// add inserts events one by one. An insert that fails is repeated, under the same _id.
func (x *series) add(t *testing.T, events int) {
	t.Helper()
	for range events {
		payload := fmt.Sprint(len(x.written))
		doc := document(new(event("k", payload)))
		testutil.Eventually(t, "an insert", func() bool {
			_, err := x.Outbox.InsertOne(t.Context(), doc)
			return err == nil || mongo.IsDuplicateKeyError(err)
		})
		x.written = append(x.written, payload)
	}
}

// streamsAgain writes until an event has come from the stream, and checks all events so far.
func (x *series) streamsAgain(t *testing.T) {
	t.Helper()
	x.add(t, 5)
	x.check(t)
	before := x.counts(t).Tailed
	testutil.Eventually(t, "an event comes from the stream", func() bool {
		x.add(t, 1)
		return x.counts(t).Tailed > before
	})
	x.check(t)
}

// counts does not ask the database, whose connections may be silent.
func (x *series) counts(t *testing.T) spec.Counts {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	return x.relay.relay.Status(ended).Databases[0].Counts
}

func (x *series) check(t *testing.T) {
	t.Helper()
	x.relay.await(t, x.written[len(x.written)-1])
	if sent := x.relay.sent(); !slices.Equal(sent, x.written) {
		t.Fatalf("sent %q, want %q", sent, x.written)
	}
}

// through writes before and after a fault that ends the stream.
func (x *series) through(t *testing.T, fault func()) {
	t.Helper()
	before := x.counts(t).TailStarts
	x.add(t, 5)
	fault()
	x.add(t, 5)
	testutil.Eventually(t, "another stream", func() bool { return x.counts(t).TailStarts > before })
	x.streamsAgain(t)
}

func TestTail_ARelayHasOneStreamAndRepeatsNothing(t *testing.T) {
	s := full(t)
	store := s.store(t)
	x := s.series(t, store, func(c *spec.Config) { c.Lease, c.PublishTimeout = 2*time.Minute, time.Minute }) // a timeout repeats events
	for range 5 {
		_, high, err := store.Floors(t.Context(), storeapi.FloorQuery{})
		if x.add(t, 40); err != nil || high == (storeapi.RowID{}) {
			t.Fatalf("floors up to %v: %v", high, err)
		}
	}
	x.streamsAgain(t)
	testutil.Eventually(t, "one stream", func() bool { return s.streams(t) == 1 })
	if d, sent := x.relay.status(t), len(x.relay.Log()); d.Read != spec.ReadTail || sent != len(x.written) {
		t.Errorf("read %q, and sent %d of %d events", d.Read, sent, len(x.written))
	}
}

func TestTail_ReadPollOpensNone(t *testing.T) {
	s := full(t)
	r := runRelay(t, s.store(t), func(c *spec.Config) { c.Databases[0].Read = spec.ReadPoll })
	for _, payload := range []string{"1", "2"} {
		s.write(t, event("k", payload))
		r.await(t, payload)
	}
	if d := r.status(t); d.Read != spec.ReadPoll || d.Counts.TailStarts != 0 {
		t.Errorf("read %q after %d starts", d.Read, d.Counts.TailStarts)
	}
}

func TestTail_NothingFollowsAPause(t *testing.T) {
	s := full(t)
	x := s.series(t, s.store(t))
	command, topic := operate.New(s.open(t).OperatorBackend(), false), operate.Target{Kind: "topic", Name: "t"}
	for round := range 5 {
		_, err := command.Pause(t.Context(), topic, operator)
		testutil.Must(t, err)
		sent, marker := slices.Clone(x.written), fmt.Sprint("other topic ", round)
		x.add(t, 3)
		s.write(t, storeapi.Row{Key: storeapi.Key{Topic: "other"}, Payload: []byte(marker)})
		x.relay.await(t, marker)
		if got := x.relay.sent(); !slices.Equal(got, append(sent, marker)) {
			t.Fatalf("sent %q", got[len(sent):])
		}
		x.written = slices.Insert(x.written, len(sent), marker)
		_, err = command.Resume(t.Context(), topic, operator)
		testutil.Must(t, err)
		x.streamsAgain(t)
	}
}

func TestTail_S63_ALostStreamLosesAndReordersNothing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{})
	s := setupAt(t, server.Database(t))
	store, proxy := s.behindProxy(t)
	x := s.series(t, store)
	fail := func(code int) func() {
		return func() {
			data := bson.M{"failCommands": bson.A{"getMore"}, "errorCode": code}
			server.Run(t, "admin", bson.D{{Key: "configureFailPoint", Value: "failCommand"}, {Key: "mode", Value: bson.M{"times": 1}}, {Key: "data", Value: data}})
		}
	}
	// A reset between two requests loses no reply, so the cursor goes on over a new connection.
	reset := func() {
		present := store.tail.Load()
		testutil.Eventually(t, "a reset ends a request of the stream", func() bool { proxy.Cut(); return present == nil || store.tail.Load() != present })
	}
	for name, fault := range map[string]func(){
		"the cursor is gone":        fail(43),  // CursorNotFound
		"the oplog has moved on":    fail(286), // ChangeStreamHistoryLost
		"the connections are reset": reset,
		"the connections go silent": func() { proxy.Mute(func([]byte) bool { return false }) },
		"the server crashes":        func() { server.Kill(); server.Start() },
	} {
		t.Log(name)
		x.through(t, fault)
	}
}

// A restore inserts in no order, and builds the indexes last.
func TestTail_ARestoreIsSentInItsOrder(t *testing.T) {
	s := full(t)
	x := s.series(t, s.store(t))
	x.through(t, func() {
		x.check(t)
		testutil.Must(t, s.Outbox.Drop(t.Context()))
		const restored = 20
		for i := range restored {
			s.smuggle(t, event("k", fmt.Sprint("restored ", restored-1-i)), bson.M{"seq": bson.Timestamp{T: 1000, I: uint32(restored - i)}})
			x.written = append(x.written, fmt.Sprint("restored ", i))
		}
		_, err := s.Up(t.Context())
		testutil.Must(t, err)
	})
	x.through(t, func() {
		x.check(t)
		testutil.Must(t, s.Drop(t.Context()))
		testutil.Must(t, s.store(t).Migrate(t.Context()))
	})
}

func TestTail_AFailoverLosesNothingAndSendsNothingThatIsRolledBack(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	set := testenv.StartMongoDBSet(t)
	s := setupAt(t, set.Database())
	x := s.series(t, s.store(t))
	x.through(t, set.StepDown)

	var old *testenv.MongoDBServer
	x.through(t, func() {
		old = set.Primary()
		others := slices.DeleteFunc(slices.Clone(set.Members), func(m *testenv.MongoDBServer) bool { return m == old })
		// A member that has lost its majority soon refuses writes, unless elections take long.
		config := old.Run(t, "admin", bson.D{{Key: "replSetGetConfig", Value: 1}}).Lookup("config").Document()
		var members struct {
			ID      string `bson:"_id"`
			Version int
			Members bson.A
		}
		testutil.Must(t, bson.Unmarshal(config, &members))
		old.Run(t, "admin", bson.D{{Key: "replSetReconfig", Value: bson.M{
			"_id": members.ID, "version": members.Version + 1, "members": members.Members, "settings": bson.M{"electionTimeoutMillis": 10_000},
		}}})
		for _, m := range others {
			m.Kill()
		}
		alone := s.Outbox.Clone(options.Collection().SetWriteConcern(writeconcern.W1()))
		_, err := alone.InsertOne(t.Context(), document(new(event("k", "rolled back"))))
		testutil.Must(t, err)
		old.Kill()
		for _, m := range others {
			m.Start()
		}
		set.Primary()
	})
	old.Start()
	x.streamsAgain(t)
}

func TestTail_RelaysThatShareTheLanesPoll(t *testing.T) {
	s := full(t)
	share := func(c *spec.Config) { c.Active = 2 }
	x := s.series(t, s.store(t), share)
	t.Run("beside another", func(t *testing.T) {
		other := runRelay(t, s.store(t), share, func(c *spec.Config) { c.Brokers["default"] = x.relay.Connect() })
		testutil.Eventually(t, "both own lanes", func() bool {
			x.add(t, 1)
			return other.status(t).Lanes == 128 && x.relay.status(t).Lanes == 128
		})
		x.check(t)
		if d := x.relay.status(t); d.Tailing || d.TailFallback != "" || !strings.HasPrefix(d.Read, "poll: ") {
			t.Errorf("read %q, fallback %q", d.Read, d.TailFallback)
		}
	})
	x.streamsAgain(t)
}
