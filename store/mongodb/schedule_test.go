package mongodb

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/testutil"
)

// seq has only whole seconds, so "now" usually lies after the time in it.
func TestFetch_AnAvailableAtOfNowKeepsItsPlace(t *testing.T) {
	s := full(t)
	store := s.open(t)
	second := time.Now().Add(-time.Minute).Truncate(time.Second)
	at := func(ms time.Duration) time.Time { return second.Add(ms * time.Millisecond) }
	for i, c := range []struct {
		name               string
		created, available any
	}{
		{"scheduled", at(100), at(500)},
		{"next second", nil, at(1000)},
		{"library", at(500), at(500)},
		{"plain", nil, at(999)},
		{"slow writer", at(-1), at(600)},
		{"ordinary", nil, nil},
	} {
		s.smuggle(t, event("k", c.name), bson.M{"seq": bson.Timestamp{T: uint32(second.Unix()), I: uint32(i)}, "created_at": c.created, "available_at": c.available})
	}
	for _, want := range []string{"library, plain, ordinary", "library, plain, ordinary, scheduled, slow writer, next second"} {
		if got := strings.Join(payloads(fetchAll(t, store, storeapi.FetchQuery{}).Rows), ", "); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		_, err := store.Promote(t.Context(), 100)
		testutil.Must(t, err)
	}
}

func TestPromote_DoesNotParkAnEventThatHasFallenDue(t *testing.T) {
	s := full(t)
	store, proxy := s.behindProxy(t)
	id := s.smuggle(t, event("k", "1"), bson.M{"available_at": time.Now().Add(time.Hour)})
	paused := proxy.PauseBefore(func(request []byte) bool { return strings.Contains(string(request), "$set") })
	returned := make(chan error, 1)
	go func() { _, err := store.Promote(t.Context(), 1); returned <- err }()
	<-paused
	_, err := s.Outbox.UpdateOne(t.Context(), id, bson.M{"$set": bson.M{"available_at": time.Unix(0, 0)}})
	testutil.Must(t, err)
	proxy.Resume()
	testutil.Must(t, <-returned)
	if got := payloads(fetchAll(t, store, storeapi.FetchQuery{}).Rows); !slices.Equal(got, []string{"1"}) {
		t.Errorf("fetched %q", got)
	}
}

func TestPromote_SortsEventsThatAreNotDue(t *testing.T) {
	s := full(t)
	store := s.open(t)
	var rows []storeapi.Row
	var want []string
	for i := range 2 * manyUnsorted {
		past, future := event("k", fmt.Sprint(i)), event("k", "future")
		past.Available, future.Available = time.Now().Add(-time.Duration(i+1)*time.Hour), time.Now().Add(time.Hour)
		rows, want = append(rows, past, future), append(want, fmt.Sprint(i))
	}
	s.write(t, rows...)
	for _, sorted := range []bool{false, true} {
		f := fetchAll(t, store, storeapi.FetchQuery{})
		if !slices.Equal(payloads(f.Rows), want) || f.Scheduled == sorted || sorted && f.Next < 50*time.Minute {
			t.Errorf("sorted %v: scheduled %v, next %v, rows %q", sorted, f.Scheduled, f.Next, payloads(f.Rows))
		}
		if r, err := store.Report(t.Context()); r.PendingEvents != int64(len(want)) || r.ScheduledEvents != int64(len(want)) || err != nil {
			t.Errorf("sorted %v: report %+v, %v", sorted, r, err)
		}
		if n, err := store.Promote(t.Context(), 1000); n.Rows != 0 || err != nil {
			t.Errorf("promoted %d, %v", n.Rows, err)
		}
	}
	if n := s.count(t, mongobase.Hot()); n != len(want) {
		t.Errorf("a fetch passes over %d scheduled events", n-len(want))
	}
}
