package mysql

import (
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

func TestFetch_ReadsFewRowsOfAllTopicsInOneStatement(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, insertRows("'busy'", 10*shortRows)+";"+insertRows("a.lane", 20))
		f := fetchRows(t, store, storeapi.FetchQuery{})
		if quiet := slices.DeleteFunc(f.Rows, func(r storeapi.Row) bool { return r.Topic == "busy" }); len(quiet) != 20 || !f.More {
			t.Errorf("%d rows of 20 behind a backlog, more %t", len(quiet), f.More)
		}
		s.Exec(t, "DELETE FROM {{outbox}} WHERE topic = 'busy'")
		// The first fetch still expects a backlog, and reads by topic.
		for _, want := range []struct{ selects, trips int }{{22, 3}, {1, 2}} {
			n := counted(t, store, "Com_select", func() { f = fetchRows(t, store, storeapi.FetchQuery{}) })
			trips, err := store.Ping(t.Context())
			must(t, err)
			if len(f.Rows) != 20 || f.More || n != want.selects || trips != want.trips {
				t.Errorf("%d rows, more %t, in %d statements and %d round trips, want %+v", len(f.Rows), f.More, n, trips, want)
			}
		}
	})
}

func TestFetch_SkipsScatteredRowsInFlight(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, insertRows("'t'", 20))
		var skip []storeapi.RowID
		var want []int64
		for pair := range slices.Chunk(fetchRows(t, store, storeapi.FetchQuery{}).Rows, 2) {
			skip, want = append(skip, pair[0].ID), append(want, pair[1].ID.Int())
		}
		wantIDs(t, fetchRows(t, store, storeapi.FetchQuery{Skip: skip}).Rows, want...)
		wantIDs(t, fetchRows(t, store, storeapi.FetchQuery{Skip: skip, Without: []string{"other"}}).Rows, want...)
	})
}

func TestFetch_APeekTakesOneRoundTripUnlessItNeedsMore(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		peek := func() (storeapi.Fetched, int32) {
			f := fetchRows(t, store, storeapi.FetchQuery{Peek: true})
			return f, store.topics.trips.Load()
		}
		s.Exec(t, insertRows("'t'", 20)+"; UPDATE {{outbox}} SET `key` = 'k'")
		if f, trips := peek(); len(f.Rows) != 20 || f.More || trips != 1 {
			t.Errorf("%d rows of 20 in %d round trips, more %t", len(f.Rows), trips, f.More)
		}
		s.Exec(t, "UPDATE {{outbox}} SET held = 'blocked' ORDER BY id LIMIT 1")
		if f, _ := peek(); len(f.Rows) != 0 || len(f.Closed) != 19 {
			t.Errorf("%d rows and %d closed ones behind a blocked row", len(f.Rows), len(f.Closed))
		}
		must(t, store.SetPaused(t.Context(), storeapi.Control{Kind: "topic", Name: "other"}))
		for range 2 { // unexpected, and then expected
			if f, _ := peek(); len(f.Paused) != 1 || len(f.Closed) != 19 {
				t.Errorf("the pauses %v and %d closed rows", f.Paused, len(f.Closed))
			}
		}
		s.Exec(t, "DELETE FROM {{control}}; DELETE FROM {{outbox}}")
		peek()
		s.Exec(t, insertRows("'t'", 10*shortRows))
		if f, _ := peek(); len(f.Rows) == 0 || !f.More {
			t.Errorf("%d rows of a backlog, more %t", len(f.Rows), f.More)
		}
	})
}
