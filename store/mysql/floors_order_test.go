package mysql

import (
	"fmt"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// highFloors returns a store and a query whose floors lie far above the id 7, and the next id.
func (s *setup) highFloors(t *testing.T) (*Store, storeapi.FetchQuery, int64) {
	t.Helper()
	store := s.watching(t)
	s.Exec(t, fmt.Sprintf("INSERT INTO {{outbox}} (id, topic) VALUES (%d, 't')", store.floorer.drawn.Load()+1000))
	q := s.floorsAbove(t, store)
	return store, q, q.High.Int() + 1
}

const (
	importEvent = "INSERT INTO {{outbox}} (id, topic, `key`) VALUES (7, 't', 'k');"
	nextEvent   = "INSERT INTO {{outbox}} (topic, `key`) VALUES ('t', 'k');"
	nextRetry   = "INSERT INTO {{outbox}} (topic, `key`, held, retry_at) VALUES ('t', 'k', 'retry', UTC_TIMESTAMP());"
)

func wantIDs(t *testing.T, rows []storeapi.Row, want ...int64) {
	t.Helper()
	var got []int64
	for i := range rows {
		got = append(got, rows[i].ID.Int())
	}
	if !slices.Equal(got, want) {
		t.Errorf("ids %v, want %v", got, want)
	}
}

// boundedFetch keeps the bounds of q, unlike fetchRows.
func boundedFetch(t *testing.T, store *Store, q storeapi.FetchQuery) storeapi.Fetched {
	t.Helper()
	f, err := store.Fetch(t.Context(), q)
	must(t, err)
	return f
}

func retries(t *testing.T, store *Store) []storeapi.Row {
	t.Helper()
	read, err := store.ReadKeys(t.Context(), []storeapi.Key{{Topic: "t", Key: "k"}}, 10)
	must(t, err)
	return read[0].Rows
}

func TestFloors_AnImportBelowThem(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		t.Run("is not overtaken by an event", func(t *testing.T) {
			store, q, next := s.highFloors(t)
			s.Exec(t, importEvent+nextEvent)
			wantIDs(t, fetchRows(t, store, q).Rows, 7, next)
		})
		t.Run("is not overtaken in a peek", func(t *testing.T) {
			store, q, next := s.highFloors(t)
			q.Peek = true
			s.Exec(t, importEvent+nextEvent)
			wantIDs(t, fetchRows(t, store, q).Rows, 7, next)
		})
		t.Run("is not overtaken by a backlog", func(t *testing.T) {
			store, q, next := s.highFloors(t)
			s.Exec(t, importEvent+nextEvent+nextEvent+nextEvent)
			q.Rows = 2
			wantIDs(t, boundedFetch(t, store, q).Rows, 7, next)
		})
		t.Run("is not overtaken in a fetch that gives up its connection", func(t *testing.T) {
			tier.Full(t)
			store, q, next := s.highFloors(t)
			q.Rows = 1
			s.Exec(t, insertRows("'paused'", 3))
			boundedFetch(t, store, q)
			s.Exec(t, importEvent+fmt.Sprintf("INSERT INTO {{outbox}} (id, topic, `key`, payload) SELECT %d + lane, 't', 'k', REPEAT('x', 500000) FROM {{lane}} LIMIT 50", next+10))
			q.Rows, q.Bytes, q.Without = 100, 1000, []string{"paused"}
			wantIDs(t, boundedFetch(t, store, q).Rows, 7)
		})
		t.Run("is not overtaken by a retry", func(t *testing.T) {
			store, q, _ := s.highFloors(t)
			fetchRows(t, store, q)
			s.Exec(t, importEvent+nextRetry)
			wantIDs(t, retries(t, store))
			wantIDs(t, fetchRows(t, store, q).Closed, 7)
		})
		t.Run("is found from scratch", func(t *testing.T) {
			store, q, next := s.highFloors(t)
			s.Exec(t, importEvent+"INSERT INTO {{outbox}} (topic, `key`) VALUES ('t', 'other')")
			wantIDs(t, fetchRows(t, store, q).Rows, next) // so the floors are in use
			wantIDs(t, fetchRows(t, store, storetest.RaiseFloors(t, store, storeapi.FetchQuery{}, q.High)).Rows, 7, next)
		})
	})
}

func TestFloors_ComeAndGoWithTheirIndex(t *testing.T) {
	tier.Full(t)
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		retrying, old, _ := s.highFloors(t)
		fetchRows(t, retrying, old)
		fetching, q, next := s.highFloors(t)
		s.Exec(t, nextRetry+nextEvent+"ALTER TABLE {{outbox}} DROP INDEX {{name:outbox_key}}")
		wantIDs(t, retries(t, retrying), next)
		wantIDs(t, fetchRows(t, fetching, q).Closed, next+1)
		for range 3 {
			if _, high, err := fetching.Floors(t.Context(), storeapi.FloorQuery{}); err != nil || high != (storeapi.RowID{}) {
				t.Fatalf("floors up to %v without the index: %v", high, err)
			}
		}
		s.Exec(t, "ALTER TABLE {{outbox}} ADD INDEX {{name:outbox_key}} (`key`, topic, state)")
		eventually(t, "floors", func() bool {
			s.Exec(t, nextEvent)
			_, high, err := fetching.Floors(t.Context(), storeapi.FloorQuery{})
			must(t, err)
			return high.Int() > next
		})
	})
}
