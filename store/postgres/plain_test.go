package postgres

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func TestFetch_ThePlainStatementServesTheCommonCases(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, c := range map[string]struct {
		topic, size string // SQL of the row's number i, which runs to 300
		plain       bool
	}{
		"one topic":                    {"'t'", "10", true},
		"topics of equal depth":        {"'t' || i % 3", "10", true},
		"more topics than rows":        {"'t' || i", "10", true},
		"a deep topic beside shallows": {"CASE WHEN i < 10 THEN 't' || i ELSE 'deep' END", "10", false},
		"a row above its share":        {"'t'", "CASE WHEN i = 50 THEN 20000 ELSE 10 END", false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSetup(t, option{})
			store := s.open(t)
			s.Exec(t, `INSERT INTO {{outbox}} (topic, key, payload) SELECT `+c.topic+`, 'k' || i, repeat('x', `+c.size+`)::bytea FROM generate_series(1, 300) i`)
			f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 99, Bytes: 1 << 20})
			if plain := store.fetcher.plainRest.Load() == 0; err != nil || len(f.Rows) != 99 || !f.More || plain != c.plain {
				t.Errorf("%d rows of 99, more %t, plain %t, %v", len(f.Rows), f.More, plain, err)
			}
		})
	}
}

func TestFetch_AllStatementsBringTheSameRows(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key, type, schema_version, subject_version, payload, headers, held, attempts, last_error)
		SELECT 't' || i % 3, CASE WHEN i % 5 > 0 THEN 'k' || i % 7 ELSE '' END, nullif('e' || i % 2, 'e0'), nullif(i % 4, 0), nullif(i % 6, 0),
			CASE WHEN i % 11 > 0 THEN repeat('x', i % 13)::bytea END, CASE WHEN i % 2 = 0 THEN jsonb_build_object('n', i::text) END,
			CASE WHEN i IN (1, 2) THEN 'blocked' END, i % 3, nullif('no ' || i % 3, 'no 0')
		FROM generate_series(1, 200) i`)
	q := storeapi.FetchQuery{Rows: 1000, Bytes: 1 << 20, Skip: []storeapi.RowID{storeapi.IntID(9)}}
	var results [][2][]storeapi.Row
	for _, form := range []fetchForm{generalForm, plainForm, peekForm, rangesForm, shortForm} {
		f, err := store.fetcher.fetchBy(t.Context(), q, store.db.opened.Load(), form)
		must(t, err)
		rows := [2][]storeapi.Row{f.out.Rows, f.out.Closed}
		for _, list := range rows {
			slices.SortFunc(list, func(a, b storeapi.Row) int { return int(a.ID.Int() - b.ID.Int()) })
		}
		if results = append(results, rows); len(rows[0])+len(rows[1]) != 197 || len(rows[1]) == 0 || !reflect.DeepEqual(rows, results[0]) {
			t.Errorf("statement %d: %d rows and %d closed ones, or other than the general statement's", form, len(rows[0]), len(rows[1]))
		}
	}
}

func TestSettle_RemovesExactlyTheNamedRowsOfItsRuns(t *testing.T) {
	t.Parallel()
	for seed, first := range []int64{1, 1, 1 << 40, math.MaxInt64 - 400} {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			s, random := newSetup(t, option{}), rand.New(rand.NewPCG(uint64(seed), 0))
			store := s.open(t)
			// Some rows have the guards that stand for a gap.
			s.Exec(t, `INSERT INTO {{outbox}} (id, topic, event_id, generation) OVERRIDING SYSTEM VALUE
				SELECT $1::bigint + i, 't', CASE WHEN i % 9 = 0 THEN '00000000-0000-0000-0000-000000000000' ELSE gen_random_uuid() END,
					CASE WHEN i % 18 = 0 THEN -1 ELSE i % 2 END
				FROM generate_series(0, 400) i`, first)
			f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 1000})
			must(t, err)
			var named []storeapi.Ref
			var stay []storeapi.RowID
			for _, r := range f.Rows {
				wrong := r.Ref
				if wrong.Generation += 2; random.IntN(2) == 0 {
					wrong.Generation, wrong.EventID = r.Generation, outbox.ID{1}
				}
				if random.IntN(8) == 0 {
					named = append(named, wrong)
				}
				if r.Generation < 0 || random.IntN(4) < seed {
					stay = append(stay, r.ID)
					continue
				}
				named = append(named, slices.Repeat([]storeapi.Ref{r.Ref}, 1+random.IntN(10)/9)...)
			}
			random.Shuffle(len(named), func(i, j int) { named[i], named[j] = named[j], named[i] })
			settled, err := store.Settle(t.Context(), storeapi.Settlement{Delivered: named})
			must(t, err)
			gone := len(f.Rows) - len(stay)
			if kept := s.Count(t, `SELECT count(*) FROM {{delivered}}`); kept != gone || settled.Missed != len(named)-gone {
				t.Errorf("%d rows in the history, want %d; %d missed, want %d", kept, gone, settled.Missed, len(named)-gone)
			}
			f, err = store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 1000})
			must(t, err)
			if !slices.EqualFunc(f.Rows, stay, func(r storeapi.Row, id storeapi.RowID) bool { return r.ID == id }) {
				t.Errorf("%d rows stay, or other ones than the %d that were not named", len(f.Rows), len(stay))
			}
		})
	}
}
