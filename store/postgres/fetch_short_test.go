package postgres

import (
	"cmp"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
)

// comparableFetch removes what differs between two fetches of the same outbox.
func comparableFetch(f storeapi.Fetched) storeapi.Fetched {
	f.Now, f.Took, f.Next = time.Time{}, 0, f.Next.Round(time.Hour)
	slices.SortFunc(f.Rows, func(a, b storeapi.Row) int { return cmp.Compare(a.ID.Int(), b.ID.Int()) })
	slices.SortFunc(f.Paused, func(a, b storeapi.Control) int { return cmp.Compare(a.Name, b.Name) })
	return f
}

func TestFetch_AQuietRelayLearnsWhatTheGeneralStatementTells(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const (
		ready     = `INSERT INTO {{outbox}} (topic, key, payload) `
		held      = `INSERT INTO {{outbox}} (topic, key, held, retry_at) VALUES `
		scheduled = `INSERT INTO {{outbox}} (topic, queued_at, available_at) SELECT 't', now() - interval '1 day', `
	)
	s := newSetup(t, option{})
	store := s.open(t, func(c *Config) { c.MaxBackoff = 2 * time.Hour })
	for _, c := range []struct {
		name, change string
		short        bool
	}{
		{"nothing", `SELECT`, true},
		{"only a row in flight", ready + `VALUES ('t', 'k', 'x')`, true},
		{"a few rows", ready + `VALUES ('t', 'k', 'x'), ('u', '', ''), ('t', 'k', NULL), ('t', 'ü', repeat('x', 3000)::bytea)`, true},
		{"a blocked key", held + `('t', 'k', 'blocked', NULL), ('t', 'k', NULL, NULL), ('t', 'other', NULL, NULL)`, true},
		{"branches and a pause", `INSERT INTO {{control}} (kind, name, by, reason)
			VALUES ('` + storeapi.ControlBranches + `', 't', '` + storeapi.RecordAuthor + `', 'a b'), ('topic', 'u', 'ann', ''), ('topic', 'v', '` + storeapi.RecordAuthor + `', '')`, true},
		{"a scheduled row", scheduled + `now() + interval '1 hour'`, true},
		{"a row for a distant time", scheduled + `'200000-01-01'`, true},
		{"a row that never falls due", scheduled + `'infinity'`, true},
		{"a due scheduled row", scheduled + `now()`, false},
		{"a later retry", held + `('t', 'k', 'retry', now() + interval '1 hour')`, false},
		{"a due retry", held + `('t', 'k', 'retry', now())`, false},
		{"a large row", ready + `VALUES ('t', 'k', 'x'), ('t', 'k', repeat('x', 100000)::bytea), ('t', 'k', 'x')`, false},
		{"a backlog", ready + `SELECT 't', 'k', 'x' FROM generate_series(1, 2560) UNION ALL SELECT 'u', 'k', 'x'::bytea`, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			s.Exec(t, `TRUNCATE {{outbox}}, {{control}} RESTART IDENTITY`)
			inFlight := []storeapi.RowID{storeapi.IntID(1), storeapi.IntID(9999)}
			q := storeapi.FetchQuery{Rows: 1000, Bytes: 1 << 20, Skip: inFlight, Probe: inFlight, Arm: time.Second}
			for range plainRest + 1 {
				_, err := store.Fetch(t.Context(), q)
				must(t, err)
			}
			s.Exec(t, c.change)
			got, err := store.Fetch(t.Context(), q)
			must(t, err)
			if short := store.fetcher.quiet.Load() == 1; short != c.short || got.Now.IsZero() || got.Took <= 0 {
				t.Errorf("the short statement was enough: %t, want %t; it took %s at %s", short, c.short, got.Took, got.Now)
			}
			general, err := store.fetcher.fetchBy(t.Context(), q, store.db.opened.Load(), generalForm)
			must(t, err)
			if got, want := comparableFetch(got), comparableFetch(general.out); !reflect.DeepEqual(got, want) {
				t.Errorf("got  %+v\nwant %+v", got, want)
			}
		})
	}
}

func TestFetch_ABacklogIsNotReadTwice(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 't' FROM generate_series(1, 20)`)
	for range 2 * plainRest {
		f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10})
		if quiet := store.fetcher.quiet.Load(); err != nil || !f.More || quiet != 0 {
			t.Fatalf("more %t, quiet for %d fetches: %v", f.More, quiet, err)
		}
	}
}
