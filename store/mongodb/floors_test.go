package mongodb

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/horizon"
)

// floorsAbove returns a query whose floors were found after all events so far.
func (s *setup) floorsAbove(t testing.TB, store *Store) storeapi.FetchQuery {
	t.Helper()
	last := s.write(t, event("delivered", ""))[0]
	_, err := s.Outbox.DeleteOne(t.Context(), mongobase.Match(last.Ref))
	testutil.Must(t, err)
	return storetest.RaiseFloors(t, store, storeapi.FetchQuery{Rows: 1000}, last.ID)
}

func wantFetched(t testing.TB, store *Store, q storeapi.FetchQuery, want ...string) {
	t.Helper()
	f, err := store.Fetch(t.Context(), q)
	var got []string
	for _, r := range f.Rows {
		got = append(got, string(r.Payload))
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("fetched %q, want %q: %v", got, want, err)
	}
}

func TestFloors_HideNoEventThatAppearsBelowThem(t *testing.T) {
	t.Parallel()
	floorsHideNoEvent(t, newSetup(t), false)
}

func TestFloors_OfTheTailHideNoEventThatAppearsBelowThem(t *testing.T) {
	floorsHideNoEvent(t, full(t), true)
}

func floorsHideNoEvent(t *testing.T, s *setup, tails bool) {
	store, ctx, all := s.open(t), t.Context(), bson.M{}
	must := func(_ any, err error) { t.Helper(); testutil.Must(t, err) }
	first := func() bson.M { return and(document(new(event("k", "1"))), bson.M{"seq": bson.Timestamp{T: 1000}}) }
	held, ahead := bson.M{"held": "blocked"}, bson.M{"available_at": time.Now().Add(time.Hour)}
	for name, c := range map[string]struct {
		before bson.M // the fields that keep the first event from being ready; nil if it is absent
		change func()
	}{
		"import":      {nil, func() { must(s.Outbox.InsertOne(ctx, first())) }},
		"release":     {held, func() { must(s.Outbox.UpdateOne(ctx, all, bson.M{"$unset": held})) }},
		"unscheduled": {ahead, func() { must(s.Outbox.UpdateOne(ctx, all, bson.M{"$unset": ahead})) }},
		"replacement": {held, func() {
			doc := first()
			delete(doc, "_id")
			must(s.Outbox.ReplaceOne(ctx, all, doc))
		}},
		"restore": {nil, func() {
			must(nil, s.Outbox.Drop(ctx))
			must(s.Outbox.InsertOne(ctx, first()))
			must(s.Up(ctx))
		}},
		"swap": {nil, func() {
			must(s.Collection("copy").InsertOne(ctx, first()))
			testenv.MongoDB(t).Run(t, "admin", bson.D{
				{Key: "renameCollection", Value: s.Name() + ".copy"}, {Key: "to", Value: s.Name() + ".outbox"}, {Key: "dropTarget", Value: true},
			})
			must(s.Up(ctx))
		}},
	} {
		t.Log(name)
		if must(s.Outbox.DeleteMany(ctx, all)); c.before != nil {
			must(s.Outbox.InsertOne(ctx, and(first(), c.before)))
		}
		if tails {
			store = s.inStep(t).store
		}
		q := s.floorsAbove(t, store)
		if q.Tailing = tails; len(q.Floors) > 0 {
			t.Errorf("floors %v without a ready event", q.Floors)
		}
		c.change()
		second := s.write(t, event("k", "2"))[0]
		wantFetched(t, store, q, "1", "2")
		wantFetched(t, store, storetest.RaiseFloors(t, store, q, second.ID), "1", "2")
	}
}

func TestFloors_ChangeNoCount(t *testing.T) {
	s := full(t)
	store := s.open(t)
	s.smuggle(t, event("k", "later"), bson.M{"available_at": time.Now().Add(time.Hour)})
	s.smuggle(t, event("b", "blocked"), bson.M{"held": "blocked"})
	q := s.floorsAbove(t, store)
	q.Rows = 1
	for name, change := range map[string]func(){
		"a new event": func() { s.write(t, event("k", "1")) },
		"an import":   func() { s.smuggle(t, event("k", "0"), bson.M{"seq": bson.Timestamp{T: 1000}}) },
		"a backlog before another topic": func() {
			s.fill(t, 11000, 10, 1)
			s.write(t, storeapi.Row{Key: storeapi.Key{Topic: "quiet"}})
		},
	} {
		change()
		_, err := store.Fetch(t.Context(), q)
		testutil.Must(t, err)
		got, err := store.Report(t.Context())
		testutil.Must(t, err)
		want, err := s.Report(t.Context())
		testutil.Must(t, err)
		sameCounts := func(a, b driver.TopicReport) bool {
			a.OldestPendingSeconds = b.OldestPendingSeconds
			return a == b
		}
		if !slices.EqualFunc(got.Topics, want.Topics, sameCounts) || got.Estimated != want.Estimated || got.ScheduledEvents != 1 {
			t.Errorf("%s: %+v with floors, %+v without", name, got, want)
		}
	}
}

func TestFloors_LetNoCountReadTheParkedEventsTwice(t *testing.T) {
	const parked = 500
	s, ctx := full(t), t.Context()
	store := s.open(t)
	s.write(t, event("k", "waits"))
	s.fill(t, parked, 10, 1)
	_, err := s.Outbox.UpdateMany(ctx, bson.M{"topic": "bench"}, bson.M{"$set": bson.M{"scheduled": true, "available_at": time.Now().Add(time.Hour)}})
	testutil.Must(t, err)
	q := s.floorsAbove(t, store)
	wantFetched(t, store, q, "waits")

	var r driver.Report
	var examined int64
	s.profile(t, func() {
		r, err = store.Report(ctx)
		testutil.Must(t, err)
	}, func(operation bson.Raw) {
		documents, _ := operation.Lookup("docsExamined").AsInt64OK()
		examined += documents
	})
	if r.PendingEvents != 1 || r.ScheduledEvents != parked || examined >= 2*parked {
		t.Errorf("read %d documents for %+v", examined, r)
	}
}

func TestFloors_HideNoMalformedEvent(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	store := s.open(t)
	lane := storeapi.LaneOf("k", [16]byte{})
	var mine driver.Lanes
	mine.Add(lane)
	for _, c := range []struct {
		fields bson.M
		want   []string
	}{{bson.M{"lane": int32(lane + 1)}, []string{"1", "2"}}, {bson.M{"seq": "soon"}, nil}} {
		for _, raises := range []int{0, 3} {
			_, err := s.Outbox.DeleteMany(t.Context(), bson.M{})
			testutil.Must(t, err)
			q := s.floorsAbove(t, store)
			q.Lanes = &mine
			_, err = s.Outbox.InsertOne(t.Context(), and(document(new(event("k", "1"))), c.fields), options.InsertOne().SetBypassDocumentValidation(true))
			testutil.Must(t, err)
			for range raises {
				_, _, err := store.Floors(t.Context(), storeapi.FloorQuery{Lanes: q.Lanes, Floors: q.Floors, High: q.High})
				testutil.Must(t, err)
			}
			s.write(t, event("k", "2"))
			wantFetched(t, store, q, c.want...)
		}
	}
}

func TestFloors_AreGivenUpForTooManyTopics(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	store := s.open(t)
	q, rows := s.floorsAbove(t, store), make([]storeapi.Row, 10*floorTopics)
	for i := range rows {
		rows[i].Topic = fmt.Sprint("t", i)
	}
	s.write(t, rows...)
	for range 3 {
		wantFetched(t, store, q, make([]string, len(rows))...)
		_, _, err := store.Floors(t.Context(), storeapi.FloorQuery{Floors: q.Floors, High: q.High})
		testutil.Must(t, err)
	}
}

func TestFindFloors_TakesFewRoundTripsForManyTopics(t *testing.T) {
	s := full(t)
	for _, topics := range []int{1, fewTopics, floorTopics, floorTopics + 1, 10 * floorTopics} {
		_, err := s.Outbox.DeleteMany(t.Context(), bson.M{})
		testutil.Must(t, err)
		s.backlog(t, 2000, func(i int) int { return i * topics / 2000 })
		all, want := s.events(t, s.Outbox), map[string]storeapi.RowID{}
		for _, e := range slices.Backward(all) {
			want[e.Topic] = e.ID
		}
		high := all[len(all)-1].ID
		check := func(name string, old *horizon.Floors, mostExamined int) {
			var got *horizon.Floors
			commands, examined := s.work(t, func() { got, err = findFloors(t.Context(), s.DB, old, high) })
			if commands > 3 || examined > mostExamined {
				t.Errorf("%d %s: %d commands examined %d entries", topics, name, commands, examined)
			}
			if topics > floorTopics && errors.Is(err, errNoFloors) {
				return
			}
			if err != nil || topics > floorTopics || !maps.Equal(got.Topics, want) {
				t.Errorf("%d %s: %v, %v", topics, name, got, err)
			}
		}
		check("topics from scratch", nil, 10*min(topics, floorTopics))
		check("new topics", &horizon.Floors{High: storeapi.IntID(all[0].ID.Int() - 1)}, 2*len(all))
		if topics <= floorTopics {
			check("known topics", &horizon.Floors{Topics: want, High: high}, 10*topics)
		}
	}
}

// The server is private, because it is restarted and asks for a login.
func TestFloors_OnAServerOfTheirOwn(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{Auth: true})
	s := setupAt(t, server.Database(t))
	store := s.open(t)
	const deleted = 3000
	skipped := func() (n int64) {
		stats, err := server.Run(t, "admin", bson.D{{Key: "serverStatus", Value: 1}}).Lookup("wiredTiger", "cursor").Document().Elements()
		testutil.Must(t, err)
		for _, stat := range stats {
			if strings.HasPrefix(stat.Key(), "Total number of entries skipped by cursor") {
				n += stat.Value().AsInt64()
			}
		}
		return n
	}
	t.Run("no read passes the deleted entries", func(t *testing.T) {
		s.fill(t, deleted, 10, 1)
		_, err := s.Outbox.DeleteMany(t.Context(), bson.M{})
		testutil.Must(t, err)
		q, start := s.floorsAbove(t, store), skipped()
		wantFetched(t, store, storeapi.FetchQuery{Rows: 10})
		without := skipped() - start
		wantFetched(t, store, q)
		row := s.write(t, storeapi.Row{Key: storeapi.Key{Topic: "bench", Key: "k"}, Payload: []byte("1")})[0]
		split := splitForA(t, store, row)
		start = skipped()
		q.Lanes = new(driver.Lanes)
		q.Lanes.Add(storeapi.LaneOf("k", row.EventID))
		wantFetched(t, store, q, "1")
		_, err = store.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: row.Ref, Held: storeapi.HeldRetry}}})
		testutil.Must(t, err)
		_, err = store.ReadKeys(t.Context(), []storeapi.Key{row.Key}, 10)
		testutil.Must(t, err)
		wantFetched(t, store, storetest.RaiseFloors(t, store, q, row.ID))
		_, err = store.Report(t.Context())
		testutil.Must(t, err)
		_, err = onetopic.Split(t.Context(), store, split)
		testutil.Must(t, err)
		with := skipped() - start
		if t.Logf("%d entries skipped without floors, %d with", without, with); without < deleted || with > deleted/10 {
			t.Error("want all deleted entries without floors, and few with them")
		}
	})
	t.Run("no fetch beside the tail passes them", func(t *testing.T) {
		x := s.inStep(t)
		s.fill(t, deleted, 10, 1)
		_, err := s.Outbox.DeleteMany(t.Context(), bson.M{})
		testutil.Must(t, err)
		x.catchUp(t) // or the inserts would lower the floors
		s.floorsAbove(t, x.store)
		if strings.HasPrefix(testenv.MongoDBVersion(), "7.") { // a seek beyond the last live entry walks backwards there
			live := s.write(t, event("k", "live"))[0]
			defer func() {
				_, err := s.Outbox.DeleteOne(t.Context(), mongobase.Match(live.Ref))
				testutil.Must(t, err)
			}()
		}
		start := skipped()
		x.fetch(t, storeapi.FetchQuery{})
		x.fetch(t, storeapi.FetchQuery{Sweep: true})
		_, _, err = x.store.Floors(t.Context(), storeapi.FloorQuery{})
		if n := skipped() - start; err != nil || n > deleted/10 {
			t.Errorf("%d entries skipped: %v", n, err)
		}
	})
	// Each wait for the budget would otherwise leave more of the oplog, which would lengthen the next.
	t.Run("the read budget does not count the reading of the oplog", func(t *testing.T) {
		const delay = 300 * time.Millisecond
		failPoint := func(mode string) {
			slow := bson.M{"failCommands": bson.A{"getMore"}, "blockConnection": true, "blockTimeMS": delay.Milliseconds()}
			server.Run(t, "admin", bson.D{{Key: "configureFailPoint", Value: "failCommand"}, {Key: "mode", Value: mode}, {Key: "data", Value: slow}})
		}
		q := s.floorsAbove(t, store)
		failPoint("alwaysOn")
		defer failPoint("off")
		testutil.Eventually(t, "a fetch that exempts the delay", func() bool { // a scan that stalls hides a part of it
			f, err := store.Fetch(t.Context(), q)
			testutil.Must(t, err)
			return f.Exempt > delay/2
		})
	})
	t.Run("there are no floors without the privilege", func(t *testing.T) {
		may := bson.M{"resource": bson.M{"db": s.Name(), "collection": ""}, "actions": bson.A{"find"}}
		server.Run(t, s.Name(), bson.D{{Key: "createRole", Value: "relay"}, {Key: "roles", Value: bson.A{}}, {Key: "privileges", Value: bson.A{may}}})
		server.Run(t, s.Name(), bson.D{{Key: "createUser", Value: "relay"}, {Key: "pwd", Value: testenv.Password}, {Key: "roles", Value: bson.A{"relay"}}})
		limited := s.store(t, func(c *Config) { c.URL = server.URL("relay", s.Name()) })
		if _, high, err := limited.Floors(t.Context(), storeapi.FloorQuery{}); err != nil || high != (storeapi.RowID{}) {
			t.Errorf("floors up to %v, %v", high, err)
		}
	})
	t.Run("a restart ends the floors", func(t *testing.T) {
		q := s.floorsAbove(t, store)
		server.Kill()
		server.Start()
		setupAt(t, s.url).write(t, event("k", "2"))
		// The server refuses a client of the old process until it has loaded its signing keys.
		for deadline := time.Now().Add(storetest.Patience); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
			if _, err := store.Fetch(t.Context(), q); err == nil {
				break
			}
		}
		if wantFetched(t, store, q, "2"); store.floorer.watch != nil {
			t.Error("the floors are still used")
		}
	})
}

func FuzzTimeOf(f *testing.F) {
	for _, data := range []string{"826B3420F1000000072B0429296E1404", "816B3420F100000007", "826B", "soon"} {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data string) {
		token, err := bson.Marshal(bson.M{"_data": data})
		testutil.Must(t, err)
		if at, ok := timeOf(token); ok && !strings.HasPrefix(strings.ToUpper(data), fmt.Sprintf("82%08X%08X", at.T, at.I)) {
			t.Errorf("%q has the time %v", data, at)
		}
	})
}

// Each writer has a topic, so the ids of a topic must arrive in ascending order.
func TestFloors_KeepTheOrderOfConcurrentWriters(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t)
	store := s.open(t)
	q := s.floorsAbove(t, store)
	var writers sync.WaitGroup
	defer writers.Wait()
	for w := range 5 {
		row := event("k", "")
		row.Key.Topic = fmt.Sprint("t", w)
		writers.Go(func() {
			for i := range 30 {
				late := s.begin(t)
				late.Insert(t, row, row, row)
				time.Sleep(time.Duration((i+w)%5) * 80 * time.Millisecond) // floors pass the rows meanwhile
				late.Commit(t)
				s.write(t, row)
			}
		})
	}
	writing, written := context.WithCancel(t.Context())
	go func() { writers.Wait(); written() }()

	last, below := map[string]int64{}, 0
	for done := false; !done; {
		done = writing.Err() != nil
		q = storetest.RaiseFloors(t, store, q, storeapi.RowID{})
		for range 3 {
			f, err := store.Fetch(t.Context(), q)
			testutil.Must(t, err)
			for _, r := range f.Rows {
				if r.ID.Int() <= last[r.Key.Topic] {
					t.Fatalf("%s: id %v after %d", r.Key.Topic, r.ID, last[r.Key.Topic])
				}
				if _, known := q.Floors[r.Key.Topic]; !known && r.ID.Int() <= q.High.Int() {
					below++
				}
				last[r.Key.Topic], done = r.ID.Int(), false
				_, err := s.Outbox.DeleteOne(t.Context(), mongobase.Match(r.Ref))
				testutil.Must(t, err)
			}
		}
	}
	t.Logf("%d events were committed below the floors", below)
	if hidden := len(s.events(t, s.Outbox)); hidden > 0 {
		t.Errorf("%d events are hidden", hidden)
	}
}

func TestFloors_EndJustBelowTheEventsInFlight(t *testing.T) {
	s := full(t)
	store := s.open(t)
	q := s.floorsAbove(t, store)
	rows := s.write(t, event("k", "1"), event("k", "2"))
	_, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref}})
	testutil.Must(t, err)
	q.Floors, q.High, err = store.Floors(t.Context(), storeapi.FloorQuery{Floors: q.Floors, High: q.High})
	if err != nil || len(q.Floors) > 0 || q.High.Int() != rows[1].ID.Int()-1 {
		t.Errorf("floors %v up to %v with the event %v: %v", q.Floors, q.High, rows[1].ID, err)
	}
	wantFetched(t, store, q, "2")
}

// The stream can answer before a fetch has taken its snapshot.
func TestFloors_AreNotProvenByAReplyBeforeTheSnapshot(t *testing.T) {
	s := full(t)
	store := s.open(t)
	wantFetched(t, store, s.floorsAbove(t, store))
	imported := bson.Timestamp{T: 1000}
	testutil.Must(t, store.read(t.Context(), "fetch", func(ctx context.Context, db *mongobase.DB) error {
		likely, wait := store.floorer.beginProof(ctx, db)
		early := wait()
		s.smuggle(t, event("k", "1"), bson.M{"seq": imported})
		if _, err := readOverview(ctx, db, storeapi.FetchQuery{}); err != nil {
			return err
		}
		proven := store.floorer.complete(ctx, db, early)
		if likely == nil || proven == likely || proven != nil && proven.High.Int() >= mongobase.IDOf(imported).Int() {
			t.Errorf("floors %v before the import, and %v after it", likely, proven)
		}
		return nil
	}))
}

// A store leaves out the condition on available_at until it meets such an event.
func TestFloors_LetNoFirstScheduledEventThrough(t *testing.T) {
	for name, seq := range map[string]bson.Timestamp{"above": {}, "below": {T: 1000}} {
		t.Run(name, func(t *testing.T) {
			s := full(t)
			store := s.open(t)
			q := s.floorsAbove(t, store)
			q.Peek, q.Rows = true, 1
			s.smuggle(t, event("k", "later"), bson.M{"seq": seq, "available_at": time.Now().Add(time.Hour)})
			s.write(t, event("k", "now"))
			wantFetched(t, store, q, "now")
		})
	}
}

func TestFloors_HideNoImportOnANewPrimary(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	set := testenv.StartMongoDBSet(t)
	s := setupAt(t, set.Database())
	store := s.open(t)
	q := s.floorsAbove(t, store)
	wantFetched(t, store, q)
	set.StepDown() // the stream may stay open on the old primary
	set.Primary()
	s = setupAt(t, s.url)
	s.smuggle(t, event("k", "1"), bson.M{"seq": bson.Timestamp{T: 1000}})
	s.write(t, event("k", "2"))
	f, err := store.Fetch(t.Context(), q)
	for deadline := time.Now().Add(storetest.Patience); err != nil && time.Now().Before(deadline); {
		f, err = store.Fetch(t.Context(), q)
	}
	if got := payloads(f.Rows); !slices.Equal(got, []string{"1", "2"}) {
		t.Errorf("fetched %q: %v", got, err)
	}
}
