package postgres

import (
	"math"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

func idsOfRows(rows []storeapi.Row) (ids []int64) {
	for _, row := range rows {
		ids = append(ids, row.ID.Int())
	}
	return ids
}

func TestFetch_LeavesOutExactlyTheRowsInFlight(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	ids := []int64{0, 1, 2, 4, math.MaxInt64 - 1, math.MaxInt64}
	s.Exec(t, `INSERT INTO {{outbox}} (id, topic) OVERRIDING SYSTEM VALUE SELECT unnest($1::bigint[]), 't'`, ids)
	for subset := range 1 << len(ids) {
		var skip []storeapi.RowID
		var want []int64
		for i, id := range ids {
			if subset>>i&1 == 1 {
				skip = append(skip, storeapi.IntID(id))
			} else {
				want = append(want, id)
			}
		}
		for _, further := range [][]storeapi.RowID{nil, skip, {storeapi.IntID(math.MinInt64), storeapi.IntID(-1)}} {
			q := storeapi.FetchQuery{Rows: 100, Skip: slices.Concat(skip, further)}
			for _, form := range []fetchForm{generalForm, plainForm, peekForm, rangesForm} {
				f, err := store.fetcher.fetchBy(t.Context(), q, store.db.opened.Load(), form)
				if got := idsOfRows(f.out.Rows); err != nil || !slices.Equal(got, want) {
					t.Fatalf("statement %d without %v: %v, want %v: %v", form, q.Skip, got, want, err)
				}
			}
		}
	}
}

// Such an import changes neither the sequence nor the table's identity, and fills no open gap.
func TestFetch_AnImportFarBelowTheDeliveredRowsIsNotOvertaken(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 't' FROM generate_series(1, 500)`)
	q := storeapi.FetchQuery{Peek: true, Rows: 1000}
	_, err := store.Fetch(t.Context(), q)
	must(t, err)
	s.Exec(t, `DELETE FROM {{outbox}} WHERE id <= 490`)
	s.Exec(t, `INSERT INTO {{outbox}} (id, topic, key) OVERRIDING SYSTEM VALUE VALUES (7, 't', 'k')`)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key) VALUES ('t', 'k')`)
	q.Skip = idsFrom(491, 10)
	f, err := store.Fetch(t.Context(), q)
	if got, want := idsOfRows(f.Rows), []int64{7, 501}; err != nil || !slices.Equal(got, want) {
		t.Errorf("rows %v, want %v: %v", got, want, err)
	}
}
