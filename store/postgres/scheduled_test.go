package postgres

import (
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

// scheduleDue writes a scheduled row with the type $1, which fell due in the year $2.
const scheduleDue = `INSERT INTO {{outbox}} (topic, key, type, queued_at, available_at)
	VALUES ('t', 'k', $1, '2000-01-01', make_date($2, 1, 1))`

// promoteAll promotes one row at a time while a fetch with q asks for it. It returns the types of
// the ready rows in their order, without those of the topic "filler".
func promoteAll(t *testing.T, store *Store, q storeapi.FetchQuery) string {
	t.Helper()
	q.Rows, q.Without = 100, []string{"filler"}
	for {
		f, err := store.Fetch(t.Context(), q)
		must(t, err)
		if !f.Scheduled {
			var types []string
			for _, r := range f.Rows {
				types = append(types, r.Type)
			}
			return strings.Join(types, " ")
		}
		if n, err := store.Promote(t.Context(), 1); n.Rows != 1 || err != nil {
			t.Fatalf("promoted %d rows of 1: %v", n.Rows, err)
		}
	}
}

func TestFloors_KeepEveryReadOffThePromotedRows(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const deleted = 5000
	s := newSetup(t, option{})
	store := s.open(t)
	s.keepDeletedRows(t)
	// Half of them fell due, and the others were cancelled.
	s.Exec(t, `INSERT INTO {{outbox}} (topic, queued_at, available_at)
		SELECT 't', '2000-01-01', CASE WHEN i % 2 = 0 THEN date '2001-01-01' ELSE now() + interval '1 hour' END + i * interval '1 ms'
		FROM generate_series(1, $1::int) i`, deleted)
	s.Exec(t, `DELETE FROM {{outbox}}`)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, available_at) VALUES ('t', now() + interval '2 hours')`)
	q := provenFloors(t, store, storeapi.FetchQuery{Rows: 100})
	_, err := store.Fetch(t.Context(), q)
	must(t, err)

	entries := func(name string, settings []setting, st statement) {
		t.Helper()
		if s.entriesRead(t, store, settings, st) > deleted/8 { // the check of the horizon reads its edge
			t.Errorf("%s passes the %d deleted rows", name, deleted)
		}
	}
	for name, form := range map[string]fetchForm{"general": generalForm, "plain": plainForm, "ranges": rangesForm} {
		entries(name, fetchSettings, store.fetcher.fetchStatement(t.Context(), q, store.db.opened.Load(), form))
	}
	entries("report", fetchSettings, store.fetcher.count(reportRows, store.fetcher.forReport(), new(driver.Report)))
	entries("floor", fetchSettings, store.fetcher.raiseSchedule(store.fetcher.inUse.Load(), new(scheduleFloor)))
	s.Exec(t, scheduleDue, "due", 2002)
	entries("promote", settleSettings, store.fetcher.promotion(10, ""))
	if got := promoteAll(t, store, q); got != "due" {
		t.Errorf("ready rows %q", got)
	}
}

func TestPromote_KeepsItsOrderWithFloors(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, databaseOption{})
	// Each case adds a row that is due before the floor, and returns the query to go on with.
	for name, add := range map[string]func(*testing.T, *setup, *Store, storeapi.FetchQuery) storeapi.FetchQuery{
		"a new row": func(t *testing.T, s *setup, _ *Store, q storeapi.FetchQuery) storeapi.FetchQuery {
			s.Exec(t, scheduleDue, "first", 2001)
			return q
		},
		"a late commit": func(t *testing.T, s *setup, store *Store, q storeapi.FetchQuery) storeapi.FetchQuery {
			late, err := s.DB.BeginTx(t.Context(), nil)
			must(t, err)
			defer late.Rollback()
			_, err = late.Exec(s.names.Expand(outbox.Postgres, scheduleDue), "first", 2001)
			must(t, err)
			s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 'filler' FROM generate_series(1, 300)`)
			for range 3 {
				q = storetest.RaiseFloors(t, store, q, q.High)
			}
			must(t, late.Commit())
			return q
		},
		"a row that the next floors cover": func(t *testing.T, s *setup, store *Store, q storeapi.FetchQuery) storeapi.FetchQuery {
			s.Exec(t, scheduleDue, "first", 2001)
			return storetest.RaiseFloors(t, store, q, storeapi.IntID(q.High.Int()+1))
		},
		"a row behind many new ones": func(t *testing.T, s *setup, _ *Store, q storeapi.FetchQuery) storeapi.FetchQuery {
			s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 'filler' FROM generate_series(1, 10 * `+freshRows+`)`)
			s.Exec(t, scheduleDue, "first", 2001)
			return q
		},
		"a manual UPDATE, and floors from scratch": func(t *testing.T, s *setup, store *Store, q storeapi.FetchQuery) storeapi.FetchQuery {
			s.Exec(t, `UPDATE {{outbox}} SET type = 'first', available_at = '2001-01-01' WHERE type = 'far'`)
			return storetest.RaiseFloors(t, store, storeapi.FetchQuery{}, q.High)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "a late commit" {
				tier.Full(t)
			}
			s := newSetup(t, option{in: d})
			store := s.open(t)
			s.Exec(t, scheduleDue, "third", 2003)
			s.Exec(t, scheduleDue, "second", 2002)
			s.Exec(t, scheduleDue, "far", 9000)
			q := add(t, s, store, provenFloors(t, store, storeapi.FetchQuery{}))
			_, err := store.Fetch(t.Context(), q)
			must(t, err)
			want := s.Count(t, `SELECT count(*) FROM {{outbox}}`)
			if r, err := store.Report(t.Context()); err != nil || !r.Estimated && r.PendingEvents+r.ScheduledEvents != int64(want) {
				t.Errorf("%d events, but the report is %+v: %v", want, r, err)
			}
			if got := promoteAll(t, store, q); got != "first second third" {
				t.Errorf("promoted in the order %q", got)
			}
		})
	}
}

// No fetch comes between the change and the promotion, so the proof has not been revoked.
func TestPromote_ChecksTheHorizon(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, databaseOption{})
	const setval = `SELECT setval(pg_get_serial_sequence('{{outbox}}', 'id'), `
	for name, c := range map[string]struct{ before, after string }{
		"another table":            {`TRUNCATE {{outbox}} RESTART IDENTITY`, setval + `2000)`},
		"a sequence that is lower": {setval + `10)`, `SELECT`},
		"a new event in the edge":  {setval + `990)`, setval + `2000)`},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "another table" {
				tier.Full(t)
			}
			s := newSetup(t, option{in: d})
			store := s.open(t)
			s.Exec(t, scheduleDue, "old", 2005)
			s.Exec(t, setval+`1000)`)
			_, err := store.Fetch(t.Context(), storetest.RaiseFloors(t, store, storeapi.FetchQuery{}, storeapi.IntID(1000)))
			must(t, err)
			s.Exec(t, c.before)
			s.Exec(t, scheduleDue, "first", 2001)
			s.Exec(t, scheduleDue, "last", 2006)
			s.Exec(t, c.after)
			_, err = store.Promote(t.Context(), 1)
			must(t, err)
			if s.Count(t, `SELECT count(*) FROM {{outbox}} WHERE type = 'first' AND available_at <= queued_at`) != 1 {
				t.Error("a later row was promoted first")
			}
		})
	}
}

func TestPromote_KeepsItsOrderAmongRelaysWithFloors(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	const rows = 600
	s := newSetup(t, option{})
	s.Exec(t, `INSERT INTO {{outbox}} (topic, queued_at, available_at)
		SELECT 't', '2000-01-01', date '2005-01-01' - i / 2 FROM generate_series(1, $1::int) i`, rows)
	t.Run("relays", func(t *testing.T) {
		for _, limit := range []int{3, 7, 20} {
			t.Run("", func(t *testing.T) {
				t.Parallel()
				store, q := s.open(t), storeapi.FetchQuery{Rows: 1}
				for due := true; due; {
					q = storetest.RaiseFloors(t, store, q, q.High)
					f, err := store.Fetch(t.Context(), q)
					must(t, err)
					// A promoter waits only 2 s for another, and then tries again as a relay does.
					if _, err = store.Promote(t.Context(), limit); sqlcode.Postgres(err) == sqlcode.LockTimeout {
						continue
					}
					must(t, err)
					due = f.Scheduled
				}
			})
		}
	})
	f, err := s.open(t).Fetch(t.Context(), storeapi.FetchQuery{Rows: 2 * rows})
	must(t, err)
	if len(f.Rows) != rows || !slices.IsSortedFunc(f.Rows, func(a, b storeapi.Row) int { return a.Available.Compare(b.Available) }) {
		t.Errorf("%d rows of %d, or in the wrong order", len(f.Rows), rows)
	}
}
