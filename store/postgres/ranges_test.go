package postgres

import (
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
)

func idsFrom(first int64, n int) (ids []storeapi.RowID) {
	for i := range int64(n) {
		ids = append(ids, storeapi.IntID(first+i))
	}
	return ids
}

func TestRangesAround(t *testing.T) {
	t.Parallel()
	const end = math.MaxInt64
	for name, c := range map[string]struct {
		skip []storeapi.RowID
		want idRanges
	}{
		"nothing in flight": {nil, idRanges{[]int64{0}, []int64{end}, nil}},
		"a short run":       {idsFrom(5, 2), idRanges{[]int64{0}, []int64{end}, idsFrom(5, 2)}},
		"two long runs": {
			slices.Concat(idsFrom(5, 3), idsFrom(9, 1), idsFrom(11, 4)),
			idRanges{[]int64{0, 8, 15}, []int64{4, 10, end}, idsFrom(9, 1)},
		},
		"the highest ids":   {idsFrom(end-2, 3), idRanges{[]int64{0}, []int64{end}, idsFrom(end-2, 3)}},
		"negative ids":      {idsFrom(-5, 3), idRanges{[]int64{0}, []int64{end}, idsFrom(-5, 3)}},
		"a run that wraps":  {idsFrom(end-1, 4), idRanges{[]int64{0}, []int64{end}, idsFrom(end-1, 4)}},
		"runs out of order": {slices.Concat(idsFrom(11, 3), idsFrom(5, 3)), idRanges{[]int64{0, 14}, []int64{10, end}, idsFrom(5, 3)}},
	} {
		if got := rangesAround(c.skip, 3); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestFetch_RangesBringTheRowsOfThePlainStatement(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key, held)
		SELECT 't' || i % 3, 'k' || i % 97, CASE WHEN i = 2 THEN 'blocked' END FROM generate_series(1, 2000) i`)
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		q := storeapi.FetchQuery{Rows: 3 + 3*random.IntN(300), Bytes: 1 << 30}
		for next := int64(1); next < 1500; next = q.Skip[len(q.Skip)-1].Int() + 2 {
			q.Skip = append(q.Skip, idsFrom(next+random.Int64N(5), 1+random.IntN(200))...)
		}
		if seed%2 == 1 {
			q.Lanes = &driver.Lanes{random.Uint64(), random.Uint64(), random.Uint64(), random.Uint64()}
		}
		if seed%3 == 1 {
			q.Floors, q.High = map[string]storeapi.RowID{"t0": storeapi.IntID(random.Int64N(900)), "t1": {}}, storeapi.IntID(700)
			provenFloors(t, store, storeapi.FetchQuery{}) // or the store would ignore these
		}
		var results [2][]storeapi.Row
		for i, form := range []fetchForm{plainForm, rangesForm} {
			f, err := store.fetcher.fetchBy(t.Context(), q, store.db.opened.Load(), form)
			must(t, err)
			results[i] = slices.Concat(f.out.Rows, f.out.Closed)
			slices.SortFunc(results[i], func(a, b storeapi.Row) int { return int(a.ID.Int() - b.ID.Int()) })
		}
		if ranges := len(store.fetcher.rangesOf(q).first); ranges < 2 || len(results[0]) == 0 || !reflect.DeepEqual(results[0], results[1]) {
			t.Errorf("seed %d: %d rows from %d ranges, or other ones than the plain statement's %d", seed, len(results[1]), ranges, len(results[0]))
		}
	}
}

// The plan is made for an empty table, where every index costs the same.
func TestFetch_DoesNotReadALongRunOfRowsInFlight(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const batch, inFlight = 50, 2000
	for _, deep := range []string{"a", "z"} {
		t.Run(deep, func(t *testing.T) {
			t.Parallel()
			s := newSetup(t, option{})
			s.Exec(t, `ALTER TABLE {{outbox}} SET (autovacuum_enabled = off)`)
			s.Exec(t, `VACUUM ANALYZE {{outbox}}`)
			store := s.open(t)
			q := storeapi.FetchQuery{Rows: batch, Bytes: 1 << 20, Skip: idsFrom(11, inFlight)}
			read := s.indexReads(store)
			_, err := store.Fetch(t.Context(), q)
			must(t, err)
			s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT CASE WHEN i <= 6000 THEN $1::text ELSE 'm' END FROM generate_series(1, 6100) i`, deep)
			f, err := store.Fetch(t.Context(), q)
			if err != nil || len(f.Rows) != batch || read() < batch || read() > 2*batch {
				t.Errorf("read %d index entries for %d rows of %d: %v", read(), len(f.Rows), batch, err)
			}
		})
	}
}

func TestFetch_ManyTopicsNeedLongerRuns(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for topics, ranges := range map[int]int{1: 2, 100: 1} {
		s := newSetup(t, option{})
		store := s.open(t)
		s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 't' || i % $1::int FROM generate_series(1, 1000) i`, topics)
		q := storeapi.FetchQuery{Rows: 200, Bytes: 1 << 20, Skip: idsFrom(1, 200)}
		_, err := store.Fetch(t.Context(), q)
		if got := len(store.fetcher.rangesOf(q).first); err != nil || got != ranges {
			t.Errorf("%d ranges for %d topics, want %d: %v", got, topics, ranges, err)
		}
	}
}
