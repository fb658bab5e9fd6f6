package mongodb

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

var tailCases = map[string]func(*testing.T, *tailing){
	"S118 stream and fetch make the same events":   tailMakesTheSameEvents,
	"rows come after their commit, within bounds":  tailKeepsToCommitsAndBounds,
	"a row comes from a fetch or from the stream":  tailRepeatsNoFetchedRow,
	"a sweep leaves the stream its rows":           tailKeepsItsRowsInASweep,
	"a row behind a held one is closed":            tailClosesHeldKeys,
	"no row that follows a pause is returned":      tailSeesAPause,
	"a scheduled row only says when it is due":     tailLeavesScheduledRows,
	"the copies of a split come from the stream":   tailHasTheCopiesOfASplit,
	"a row that its transaction deletes is a gap":  tailLeavesAWithdrawnRow,
	"a row that falls due in its place is a gap":   tailLeavesARowThatKeepsItsPlace,
	"any other change is a gap":                    tailLeavesOtherChanges,
	"S64 a transaction that does not fit is a gap": tailOverflows,
}

func TestTail(t *testing.T) {
	t.Parallel()
	testenv.MongoDB(t)
	databases := &pool{owner: t}
	for name, test := range tailCases {
		t.Run(name, func(t *testing.T) {
			x := databases.take(t).inStep(t)
			if test(t, x); !x.seesPauses {
				t.Error("it does not watch the database")
			}
		})
	}
}

func TestTail_WithALogin(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	s := setupAt(t, server.Database(t))
	databases := &pool{owner: t, idle: []*setup{s}}
	s.loginAs(t, server, "granted", "changeStream")
	for name, test := range tailCases {
		t.Run(name, func(t *testing.T) {
			x := databases.take(t).inStep(t)
			if test(t, x); x.seesPauses {
				t.Error("it watches the database")
			}
		})
	}
	t.Run("a replaced collection ends the stream", func(t *testing.T) { tailEndsWithItsCollection(t, server, s) })
	t.Run("a new collection is a gap", func(t *testing.T) { tailWaitsForARestore(t, s) })
	t.Run("a stream that cannot be read does not start", func(t *testing.T) {
		fail := func(mode string) {
			data := bson.M{"failCommands": bson.A{"getMore"}, "errorCode": 286} // ChangeStreamHistoryLost
			server.Run(t, "admin", bson.D{{Key: "configureFailPoint", Value: "failCommand"}, {Key: "mode", Value: mode}, {Key: "data", Value: data}})
		}
		store := s.open(t)
		fail("alwaysOn")
		defer fail("off")
		x := s.startTail(t, store)
		if x.failed(t, "database: statement refused"); x.stream != nil {
			t.Error("it has started")
		}
	})
	t.Run("a relay without the privilege polls and says why", func(t *testing.T) {
		s.loginAs(t, server, "limited")
		r := runRelay(t, s.store(t))
		s.write(t, event("k", "polled"))
		r.await(t, "polled")
		testutil.Eventually(t, "the reason", func() bool {
			d := r.status(t)
			return d.TailFallback == "database: missing right" && strings.Contains(d.Read, "the action changeStream")
		})
	})
}

func TestTail_EndsWithItsCollection(t *testing.T) {
	tailEndsWithItsCollection(t, testenv.MongoDB(t), full(t))
}

func TestTail_WaitsForARestore(t *testing.T) { tailWaitsForARestore(t, full(t)) }

// The relay stops listening when the tail has started.
func TestTail_OutlastsTheStreamForWakeUps(t *testing.T) {
	s := full(t)
	x := s.inStep(t)
	x.store.bell.arm(time.Hour)
	listening, stop := context.WithCancel(t.Context())
	opened, ended := make(chan struct{}), make(chan error)
	go func() { ended <- x.store.Listen(listening, func() { close(opened) }) }()
	<-opened // before that, a cancellation loses the cursor's id
	testutil.Eventually(t, "two streams", func() bool { return s.streams(t) == 2 })
	if stop(); !errors.Is(<-ended, context.Canceled) {
		t.Error("Listen has ended otherwise")
	}
	s.write(t, event("k", "1"))
	x.wantRows(t, "1")
	testutil.Eventually(t, "one stream", func() bool { return s.streams(t) == 1 })
}

func TestTail_LeavesNoCursorBehindASlowNetwork(t *testing.T) {
	s := full(t)
	store, proxy := s.behindProxy(t)
	store.bell.arm(time.Hour)
	listening, stop := context.WithCancel(t.Context())
	opened, ended := make(chan struct{}), make(chan error)
	go func() { ended <- store.Listen(listening, func() { close(opened) }) }()
	<-opened
	proxy.SetDelay(300 * time.Millisecond)
	stop()
	<-ended //nolint:errcheck // only its end matters
	testutil.Eventually(t, "no stream is left", func() bool { return s.streams(t) == 0 })
}

func wantPayloads(t *testing.T, rows []storeapi.Row, want ...string) {
	t.Helper()
	if got := payloads(rows); !slices.Equal(got, want) {
		t.Errorf("got %.40q, want %.40q", got, want)
	}
}

func tailMakesTheSameEvents(t *testing.T, x *tailing) {
	whole := event("schlüssel", strings.Repeat("\x00\xff", 5000))
	whole.Type, whole.SchemaVersion, whole.SubjectVersion, whole.ContentType = "ty", 3, 4, "a/b"
	whole.Headers, whole.Available = map[string]string{"a": "ü", "$b.c": "1"}, time.Unix(1e9, 0)
	original := x.setup.write(t, event("", ""), storeapi.Row{Key: storeapi.Key{Topic: "t"}}, whole)[2]
	x.setup.smuggle(t, storeapi.Row{Ref: original.Ref, Key: storeapi.Key{Topic: "other"}}, bson.M{"payload": "the same event id", "created_at": nil})
	fetched := fetchAll(t, x.store, storeapi.FetchQuery{}).Rows // as a preview does, which the stream must ignore
	slices.SortFunc(fetched, func(a, b storeapi.Row) int { return int(a.ID.Int() - b.ID.Int()) })
	if got := x.next(t, 10, 0).Rows; len(got) != 4 || !reflect.DeepEqual(got, fetched) {
		t.Errorf("%d rows from the stream differ from the %d of a fetch", len(got), len(fetched))
	}
}

func tailKeepsToCommitsAndBounds(t *testing.T, x *tailing) {
	late, aborted := x.setup.begin(t), x.setup.begin(t)
	late.Insert(t, event("a", "late"))
	aborted.Insert(t, event("b", "aborted"))
	aborted.Rollback(t)
	x.setup.write(t, event("k", "1"), event("k", "2"), event("k", "3"), event("k", "4"))
	for _, c := range []struct {
		rows  int
		bytes int64
		want  []string
	}{{2, 0, []string{"1", "2"}}, {10, 1, []string{"3"}}} {
		out := x.next(t, c.rows, c.bytes)
		if wantPayloads(t, out.Rows, c.want...); !out.More {
			t.Errorf("no more after %q", c.want)
		}
	}
	x.wantRows(t, "4")
	late.Commit(t)
	x.wantRows(t, "late")
	for i, payload := range []string{"imported 2", "imported 1"} {
		x.setup.smuggle(t, event("k", payload), bson.M{"seq": bson.Timestamp{T: uint32(2 - i)}})
	}
	x.wantRows(t, "imported 1", "imported 2")
}

func tailRepeatsNoFetchedRow(t *testing.T, x *tailing) {
	late := x.setup.begin(t)
	late.Insert(t, event("a", "late"))
	x.setup.write(t, event("k", "queued"))
	x.catchUp(t)
	x.setup.write(t, event("k", "perhaps on its way"))
	wantPayloads(t, x.fetch(t, storeapi.FetchQuery{}).Rows, "queued", "perhaps on its way")
	late.Commit(t)
	x.wantRows(t, "late")
}

func tailKeepsItsRowsInASweep(t *testing.T, x *tailing) {
	x.setup.write(t, event("k", "1"))
	x.catchUp(t)
	wantPayloads(t, x.fetch(t, storeapi.FetchQuery{Sweep: true}).Rows)
	x.wantRows(t, "1")

	x.setup.write(t, event("k", "2")) // the stream no longer has the first
	wantPayloads(t, x.fetch(t, storeapi.FetchQuery{Sweep: true}).Rows, "1", "2")
	x.wantRows(t)
}

func tailClosesHeldKeys(t *testing.T, x *tailing) {
	blocked := x.setup.write(t, event("k", "blocked"))[0]
	_, err := x.store.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: blocked.Ref, Held: storeapi.HeldBlocked}}})
	testutil.Must(t, err)
	x.wantGap(t)
	behind := x.setup.write(t, event("k", "behind"), event("other", "other"))[0]
	if closed := x.wantRows(t, "other").Closed; len(closed) != 1 || closed[0].ID != behind.ID {
		t.Errorf("closed %+v", closed)
	}
}

// The command writes only the pause, as that of every release does.
func tailSeesAPause(t *testing.T, x *tailing) {
	command, topic := operate.New(x.setup.open(t, func(c *Config) { c.URL = x.setup.url }).OperatorBackend(), false), operate.Target{Kind: "topic", Name: "t"}
	for paused, change := range []func(){
		func() { _, err := command.Pause(t.Context(), topic, operator); testutil.Must(t, err) },
		func() { _, err := command.Resume(t.Context(), topic, operator); testutil.Must(t, err) },
	} {
		change()
		x.setup.write(t, event("k", "after"))
		if f := x.wantGap(t); len(f.Paused) != 1-paused {
			t.Errorf("paused %v", f.Paused)
		}
		x.setup.write(t, event("k", "while nothing changes"))
		x.wantRows(t, "while nothing changes")
	}
}

func tailLeavesScheduledRows(t *testing.T, x *tailing) {
	later, latest := event("k", "later"), event("k", "latest")
	later.Available, latest.Available = time.Now().Add(time.Hour), time.Now().AddDate(500, 0, 0)
	x.setup.write(t, latest, later, event("k", "now"))
	if next := x.wantRows(t, "now").Next; next < 30*time.Minute || next > time.Hour+time.Minute {
		t.Errorf("next in %v", next)
	}
}

// A fetch will return this row before the later ones of its key.
func tailLeavesARowThatKeepsItsPlace(t *testing.T, x *tailing) {
	clock := time.Now().Add(time.Hour)
	x.setup.smuggle(t, event("k", "early"), bson.M{"seq": bson.Timestamp{T: uint32(clock.Unix())}, "created_at": clock, "available_at": clock})
	if f := x.wantGap(t); len(f.Rows) > 0 || f.Next == 0 {
		t.Errorf("fetched %d rows, and the next is due in %v", len(f.Rows), f.Next)
	}
}

// MongoDB has no savepoints, so a writer takes an event back by deleting it.
func tailLeavesAWithdrawnRow(t *testing.T, x *tailing) {
	writer := x.setup.begin(t)
	withdrawn := writer.Insert(t, event("k", "before"), event("k", "withdrawn"))[1]
	_, err := writer.Outbox.DeleteOne(writer.context(t), mongobase.Match(withdrawn.Ref))
	testutil.Must(t, err)
	writer.Insert(t, event("k", "after"))
	writer.Commit(t)
	wantPayloads(t, x.wantGap(t).Rows, "before", "after")
}

// A split writes the topic's record and deletes its rows.
func tailHasTheCopiesOfASplit(t *testing.T, x *tailing) {
	names := []string{"a", "b"}
	_, err := onetopic.SetBranches(t.Context(), x.store, "t", names)
	testutil.Must(t, err)
	x.fetch(t, storeapi.FetchQuery{})
	row := x.setup.write(t, event("k", "split"))[0]
	x.wantRows(t, "split")
	_, err = onetopic.Split(t.Context(), x.store, storeapi.Split{Topic: "t", Branches: names, Rows: []storeapi.SplitRow{{Ref: row.Ref, Key: "k", Branches: names}}})
	testutil.Must(t, err)
	x.wantRows(t, "split", "split")
}

func tailLeavesOtherChanges(t *testing.T, x *tailing) {
	s, ctx, all := x.setup, t.Context(), bson.M{}
	must := func(_ any, err error) { t.Helper(); testutil.Must(t, err) }
	for name, change := range map[string]func(){
		"an erasure": func() { must(s.Outbox.UpdateOne(ctx, all, bson.M{"$set": bson.M{"payload": nil}})) },
		"a replacement": func() {
			doc := document(new(event("k", "replaced")))
			delete(doc, "_id")
			must(s.Outbox.ReplaceOne(ctx, all, doc))
		},
		"a wrong lane":      func() { s.smuggle(t, event("k", ""), bson.M{"lane": int32(storeapi.LaneOf("k", [16]byte{}) + 1)}) },
		"a malformed seq":   func() { s.smuggle(t, event("k", ""), bson.M{"seq": "soon"}) },
		"a held insert":     func() { s.smuggle(t, event("k", ""), bson.M{"held": "blocked"}) },
		"a parked insert":   func() { s.smuggle(t, event("k", ""), bson.M{"scheduled": true}) },
		"a large event":     func() { s.write(t, event("k", strings.Repeat("x", mongobase.LargestChange)), event("k", "")) },
		"the largest event": func() { s.write(t, event("k", strings.Repeat("x", mongobase.MaxContent-100))) },
	} {
		t.Log(name)
		s.write(t, event("k", "before"))
		change()
		s.write(t, event("k", "after"))
		x.wantGap(t)
		must(s.Outbox.DeleteMany(ctx, all))
	}
}

func tailOverflows(t *testing.T, x *tailing) {
	for _, c := range []struct{ rows, payload int }{{10, tailBytes / 8}, {mongobase.ChangesPerReply + 1, 0}} {
		x.setup.write(t, slices.Repeat([]storeapi.Row{event("k", strings.Repeat("x", c.payload))}, c.rows)...)
		if f := x.wantGap(t); len(f.Rows) < c.rows {
			t.Errorf("fetched %d of %d rows", len(f.Rows), c.rows)
		}
	}
	x.setup.write(t, event("k", "small"))
	x.wantRows(t, "small")
}

func tailEndsWithItsCollection(t *testing.T, server *testenv.MongoDBServer, s *setup) {
	rename := func(from, to string) {
		server.Run(t, "admin", bson.D{{Key: "renameCollection", Value: s.Name() + "." + from}, {Key: "to", Value: s.Name() + "." + to}, {Key: "dropTarget", Value: true}})
	}
	for name, change := range map[string]func(){
		"dropped": func() { testutil.Must(t, s.Outbox.Drop(t.Context())) },
		"renamed": func() { rename("outbox", "old") },
		"swapped": func() { testutil.Must(t, s.CreateCollection(t.Context(), "copy")); rename("copy", "outbox") },
	} {
		t.Log(name)
		x := s.inStep(t)
		testutil.Must(t, s.CreateCollection(t.Context(), "unrelated"))
		testutil.Must(t, s.Collection("unrelated").Drop(t.Context()))
		s.write(t, event("k", "gone"))
		x.catchUp(t)
		change()
		x.failed(t, "collection")
		if out, err := x.Next(t.Context(), storeapi.StreamQuery{Rows: 10, Bytes: 0}); err != nil || !out.Gap || len(out.Rows) > 0 {
			t.Errorf("after the end: %+v, %v", out, err)
		}
		testutil.Eventually(t, "no stream is left", func() bool { return s.streams(t) == 0 })
		testutil.Must(t, s.Outbox.Drop(t.Context()))
		_, err := s.Up(t.Context())
		testutil.Must(t, err)
	}
}

// A restore inserts in no order, and a fetch fails until it has built the indexes.
func tailWaitsForARestore(t *testing.T, s *setup) {
	store := s.open(t)
	testutil.Must(t, s.Outbox.Drop(t.Context()))
	testutil.Must(t, s.CreateCollection(t.Context(), "later")) // the stream begins after the drop
	x := s.startTail(t, store)
	if x.stream == nil {
		t.Fatal(x.err)
	}
	x.wantGap(t)
	s.smuggle(t, event("k", "restored"), nil)
	if out := x.next(t, 10, 0); !out.Gap || len(out.Rows) > 0 {
		t.Errorf("gap %v with %d rows, want a gap", out.Gap, len(out.Rows))
	}
	_, err := s.Up(t.Context())
	testutil.Must(t, err)
	wantPayloads(t, x.wantGap(t).Rows, "restored")
	_, err = s.Outbox.DeleteMany(t.Context(), bson.M{})
	testutil.Must(t, err)
}
