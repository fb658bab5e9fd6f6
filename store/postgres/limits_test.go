package postgres

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

const deepFlaw = "its headers are nested deeper than 1000 levels"

var deepHeaders = `{"a":` + strings.Repeat("[", 1000) + strings.Repeat("]", 1000) + `}`

func TestFetch_DeepHeadersAreAFlaw(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, `INSERT INTO {{outbox}} (topic, headers) VALUES ('t', $1::text::jsonb)`, deepHeaders)
	if f, err := fetchAll(t.Context(), s.open(t)); err != nil || len(f.Rows) != 1 || f.Rows[0].Flaw != deepFlaw {
		t.Errorf("%+v, %v", f.Rows, err)
	}
}

func tailKeepsToLimits(t *testing.T, s *setup) {
	x := whole(t, limitedTailer{s.open(t)})
	s.Exec(t, `INSERT INTO {{outbox}} (topic, headers, payload, available_at)
		VALUES ('t', $1::text::jsonb, NULL, NULL), ('t', NULL, repeat('x', 2000000)::bytea, NULL), ('t', NULL, NULL, '294276-12-31')`, deepHeaders)
	x.rung(t, 1)
	r := x.next(t)
	if len(r.Rows) != 2 || r.Next != 30*24*time.Hour {
		t.Fatalf("%d rows, next %v, gap %v", len(r.Rows), r.Next, r.Gap)
	}
	if r.Rows[0].Flaw != deepFlaw || r.Rows[1].Unloaded != 2000000 || r.Rows[1].Payload != nil {
		t.Errorf("flaw %q, unloaded %d", r.Rows[0].Flaw, r.Rows[1].Unloaded)
	}
}

type limitedTailer struct{ *Store }

func (l limitedTailer) Tail(ctx context.Context, t storeapi.Tail) error {
	return l.Store.Tail(storeapi.WithLimits(ctx, storeapi.Limits{RowBytes: 1 << 20}), t)
}

func TestTimesAtTheEndsOfTheRangeFailNothing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, at := range []string{"294276-12-31", "infinity", "4713-01-01 BC", "-infinity"} {
		s := newSetup(t, option{})
		s.Exec(t, `INSERT INTO {{outbox}} (topic, key, queued_at, available_at, held, retry_at)
			SELECT r.* FROM (SELECT $1::text::timestamptz) v(at), LATERAL (VALUES
				('t', 's', now(), at, NULL, NULL), ('u', 'q', at, NULL, NULL, NULL),
				('t', '', now(), NULL, 'retry', at), ('t', 'r', now(), NULL, 'retry', at), ('t', 'b', now(), NULL, 'blocked', at)) r`, at)
		store := s.open(t)
		if f, err := fetchAll(t.Context(), store); err != nil || f.Next != map[string]time.Duration{"294276-12-31": 30 * 24 * time.Hour}[at] {
			t.Errorf("%s: next %v, %v", at, f.Next, err)
		} else if len(f.Due) != 2 || slices.Contains(f.Due, storeapi.Key{Topic: "t", Key: "b"}) { // a Drain would never end
			t.Errorf("%s: due are %v, but only the two retries should be", at, f.Due)
		}
		reads, err := store.ReadKeys(t.Context(), []storeapi.Key{{Topic: "t"}, {Topic: "t", Key: "r"}, {Topic: "t", Key: "b"}}, 9)
		must(t, err)
		for _, k := range reads {
			if k.Wait != 0 || (len(k.Rows) == 0) != (k.Key.Key == "b") {
				t.Errorf("%s: key %q has %d rows, wait %v", at, k.Key.Key, len(k.Rows), k.Wait)
			}
		}
		r, err := store.Report(t.Context())
		if ancient := at == "4713-01-01 BC" || at == "-infinity"; err != nil || r.OldestPendingSeconds > 2e11 != ancient {
			t.Errorf("%s: oldest %v, %v", at, r.OldestPendingSeconds, err)
		}
	}
}

func deliverClaimed(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
	return storeapi.Settlement{Delivered: refsOf(rows)}
}

// A scan marks the index entries of dead rows, so that the next one does not visit them.
func TestCompete_ClaimsDoNotVisitSettledRows(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const rows = 2000
	s := newSetup(t, option{})
	s.Exec(t, `ALTER TABLE {{outbox}} SET (autovacuum_enabled = off)`)
	s.insert(t, rows)
	store := s.open(t)
	for n := (storeapi.Claimed{Rows: 1}); n.Rows > 0; {
		var err error
		n, err = store.Compete(t.Context(), storeapi.ClaimQuery{Rows: 100}, deliverClaimed)
		must(t, err)
	}
	if n := s.Count(t, `SELECT count(*) FROM {{delivered}}`); n != rows {
		t.Errorf("%d rows in the history", n)
	}
	first := s.names.Expand(outbox.Postgres, `EXPLAIN (ANALYZE) SELECT topic FROM {{outbox}} WHERE `+hotRows+` ORDER BY topic, id LIMIT 1`)
	eventually(t, "no heap fetches", func() (none bool) { // an older transaction of another test may delay it
		must(t, store.db.run(t.Context(), fetchSettings, statement{sql: first, row: func(v [][]byte) error {
			none = none || strings.HasSuffix(string(v[0]), "Heap Fetches: 0")
			return nil
		}}))
		return none
	})
}

func TestCompete_S32_TheHistoryNeverFailsAClaim(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.insert(t, 10)
	s.Exec(t, `ALTER TABLE {{delivered}} ADD CHECK (id < 5)`)
	n, err := store.Compete(t.Context(), storeapi.ClaimQuery{Rows: 100}, deliverClaimed)
	if left := s.Count(t, `SELECT count(*) FROM {{outbox}}`); n.Rows != 10 || left != 0 || err != nil {
		t.Errorf("claimed %d, %d left, %v", n.Rows, left, err)
	}
}
