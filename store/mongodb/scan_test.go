package mongodb

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// work returns the commands of f, and the index entries or documents that they have examined. It
// leaves out the search for dead transactions, which depends on the time.
func (s *setup) work(t *testing.T, f func()) (commands, examined int) {
	t.Helper()
	s.profile(t, f, func(operation bson.Raw) {
		if operation.Lookup("ns").StringValue() == s.Name()+"."+s.Session.Name() || !operation.Lookup("command", "profile").IsZero() {
			return
		}
		keys, _ := operation.Lookup("keysExamined").AsInt64OK()
		documents, _ := operation.Lookup("docsExamined").AsInt64OK()
		commands, examined = commands+1, examined+int(max(keys, documents))
	})
	return commands, examined
}

func (s *setup) backlog(t *testing.T, events int, topicOf func(i int) int) {
	t.Helper()
	docs := make([]any, events)
	for i := range docs {
		docs[i] = document(&storeapi.Row{Key: storeapi.Key{Topic: fmt.Sprint("t", topicOf(i)), Key: fmt.Sprint(i % 97)}, Payload: make([]byte, i%300)})
	}
	_, err := s.Outbox.InsertMany(t.Context(), docs, options.InsertMany().SetBypassDocumentValidation(true))
	testutil.Must(t, err)
}

func idsInOrder(rows []storeapi.Row) (ids []storeapi.RowID) {
	for _, r := range rows {
		ids = append(ids, r.ID)
	}
	slices.SortFunc(ids, compareIDs)
	return ids
}

// PostgreSQL takes about 50 round trips for ten batches. A relay's start takes about 45 of the 150
// that MongoDB may have.
func TestDrain_TakesFewRoundTrips(t *testing.T) {
	const batch, events = 160, 1600
	for name, topicOf := range map[string]func(int) int{
		"1 topic":                func(int) int { return 0 },
		"10 topics":              func(i int) int { return i % 10 },
		"100 topics":             func(i int) int { return i % 100 },
		"100 topics in a row":    func(i int) int { return i * 100 / events },
		"a topic for each event": func(i int) int { return i },
	} {
		t.Run(name, func(t *testing.T) {
			if name != "100 topics" {
				tier.Full(t)
			}
			t.Parallel()
			s := newSetup(t)
			store := s.open(t)
			s.backlog(t, events, topicOf)
			commands, examined := s.work(t, func() {
				var inFlight []storeapi.Row
				for more := true; more || len(inFlight) > 0; {
					f := fetchAll(t, store, storeapi.FetchQuery{Rows: batch, Skip: idsInOrder(inFlight)})
					inFlight, more = append(inFlight, f.Rows...), f.More
					if more && len(inFlight) < 4*batch {
						continue
					}
					var done storeapi.Settlement
					for _, r := range inFlight[:min(len(inFlight), 2*batch)] {
						done.Delivered = append(done.Delivered, r.Ref)
					}
					_, err := store.Settle(t.Context(), done)
					testutil.Must(t, err)
					inFlight = inFlight[len(done.Delivered):]
				}
			})
			t.Logf("%d commands examined %d entries", commands, examined)
			if left := s.count(t, bson.M{}); left > 0 || commands > 100 || examined > 10*events {
				t.Errorf("want at most 100 commands and 10 entries for each event; %d events are left", left)
			}
		})
	}
}

// A longer fetch would outlast freshFor at a distance, and each would then call for the next.
func TestFetch_TakesFewRoundTripsBesideWaitingEvents(t *testing.T) {
	s := full(t)
	store, later := s.open(t), time.Now().Add(time.Minute)
	s.backlog(t, 900, func(i int) int { return i % 3 })
	_, err := s.Outbox.UpdateMany(t.Context(), bson.M{}, bson.M{"$set": bson.M{"held": "blocked"}})
	testutil.Must(t, err)
	s.write(t, event("k", "1"))
	want := func(most int) {
		t.Helper()
		commands, examined := s.work(t, func() { wantFetched(t, store, storeapi.FetchQuery{Rows: 100}, "1") })
		if commands > most || examined > 30 {
			t.Errorf("%d commands examined %d entries, want %d commands", commands, examined, most)
		}
	}
	want(3)
	for topic, update := range map[string]bson.M{
		"t1": {"$set": bson.M{"held": "retry", "retry_at": later}},
		"t2": {"$set": bson.M{"scheduled": true, "available_at": later}, "$unset": bson.M{"held": ""}},
	} {
		_, err := s.Outbox.UpdateMany(t.Context(), bson.M{"topic": topic}, update)
		testutil.Must(t, err)
	}
	want(4)
}

func TestFetch_ReturnsThePrefixOfEachTopicWithinAnyBounds(t *testing.T) {
	s, rng := full(t), rand.New(rand.NewPCG(1, 1))
	store := s.open(t)
	s.backlog(t, 500, func(int) int { return rng.IntN(1 + rng.IntN(10*shares)/(1+rng.IntN(10))) })
	all := s.events(t, s.Outbox)
	var inFlight []storeapi.Row
	for round := range 60 {
		inFlight = slices.DeleteFunc(inFlight, func(storeapi.Row) bool { return rng.IntN(2) == 0 })
		q := storeapi.FetchQuery{Rows: 1 + rng.IntN(400), Skip: idsInOrder(inFlight), Without: []string{fmt.Sprint("t", rng.IntN(20))}}
		if round%3 == 0 {
			q.Bytes = 1 + rng.Int64N(40_000)
		}
		f, err := store.Fetch(t.Context(), q)
		testutil.Must(t, err)
		waiting, total := map[string][]storeapi.RowID{}, 0
		for _, e := range all {
			if e.Topic != q.Without[0] && !slices.Contains(q.Skip, e.ID) {
				waiting[e.Topic], total = append(waiting[e.Topic], e.ID), total+1
			}
		}
		for _, r := range f.Rows {
			if slices.Index(waiting[r.Topic], r.ID) != 0 {
				t.Fatalf("round %d: %v is not the next row of %s", round, r.ID, r.Topic)
			}
			waiting[r.Topic] = waiting[r.Topic][1:]
		}
		if n := len(f.Rows); n > q.Rows || n < total && !f.More || q.Bytes == 0 && n != min(total, q.Rows) {
			t.Fatalf("round %d: %d of %d rows for a bound of %d, more: %v", round, n, total, q.Rows, f.More)
		}
		inFlight = append(inFlight, f.Rows...)
	}
}

func TestFetch_BlocksMalformedTopicsBehindABacklog(t *testing.T) {
	s := full(t)
	s.backlog(t, 300, func(i int) int { return i % 3 })
	topics := []any{7, "", bson.M{"a": 1}, bson.A{"t1", "u"}, true}
	for _, topic := range topics {
		s.smuggle(t, event("k", ""), bson.M{"topic": topic})
	}
	f := fetchAll(t, s.open(t), storeapi.FetchQuery{Rows: 160})
	if blocked := s.count(t, bson.M{"held": "blocked"}); len(f.Rows) != 160 || blocked != len(topics) {
		t.Errorf("%d rows, %d blocked", len(f.Rows), blocked)
	}
}

func TestFloors_AreNotSoughtWhileTopicsTakeTurns(t *testing.T) {
	s := full(t)
	store := s.open(t)
	s.backlog(t, 500, func(i int) int { return i % 100 })
	fetchAll(t, store, storeapi.FetchQuery{Rows: 64})
	commands, _ := s.work(t, func() {
		_, _, err := store.Floors(t.Context(), storeapi.FloorQuery{})
		testutil.Must(t, err)
	})
	if commands > 0 {
		t.Errorf("%d commands", commands)
	}
	_, err := s.Outbox.DeleteMany(t.Context(), bson.M{})
	testutil.Must(t, err)
	fetchAll(t, store, storeapi.FetchQuery{Rows: 64})
	s.floorsAbove(t, store)
}

func TestFloors_OpenNoStreamEarlyInADrain(t *testing.T) {
	s := full(t)
	s.backlog(t, largeFetch+1, func(int) int { return 0 })
	want := func(store *Store, rows int, floors bool) {
		t.Helper()
		f := fetchAll(t, store, storeapi.FetchQuery{Rows: rows})
		_, high, err := store.Floors(t.Context(), storeapi.FloorQuery{})
		if err != nil || (high != storeapi.RowID{}) != floors || store.floorer.hasStream() != floors {
			t.Errorf("floors up to %v after %d rows: %v", high, len(f.Rows), err)
		}
	}
	short, long := s.open(t), s.open(t)
	want(short, largeFetch, false)
	want(short, 10*largeFetch, true) // the backlog ends
	want(short, largeFetch, true)    // the next one keeps the floors

	batch := storeapi.Fetched{Rows: make([]storeapi.Row, largeFetch), More: true}
	for range 10 * longDrain {
		long.pace.noteFetch(&batch)
	}
	want(long, largeFetch, true)
}

func TestFindStrays_ReadsOnlyTheIndex(t *testing.T) {
	s := full(t)
	s.backlog(t, 500, func(int) int { return 0 })
	last := s.write(t, storeapi.Row{Key: storeapi.Key{Topic: "t0", Key: "k"}})
	others := storeapi.AllLanes
	others.Remove(storeapi.LaneOf("k", last[0].EventID))
	var documents int64
	s.profile(t, func() {
		if strays, err := findStrays(t.Context(), s.DB, nil, last, laneList(others), nil); len(strays) > 0 || err != nil {
			t.Errorf("%q, %v", strays, err)
		}
	}, func(operation bson.Raw) {
		n, _ := operation.Lookup("docsExamined").AsInt64OK()
		documents += n
	})
	if documents > 0 {
		t.Errorf("%d documents were read", documents)
	}
}
