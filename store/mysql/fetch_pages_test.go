package mysql

import (
	"database/sql"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/store/internal/horizon"
)

// keepDeletedRows holds a snapshot open until the test ends.
func (s *setup) keepDeletedRows(t *testing.T) {
	t.Helper()
	old, err := s.DB.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	must(t, err)
	t.Cleanup(func() { old.Rollback() })
	_, err = old.Exec(s.store(t).db.sql.version)
	must(t, err)
}

// If its statistics count one row, MySQL prefers the scan of a whole index to a range of it.
func (s *setup) oneRowCausesNoScan(t *testing.T) {
	store := s.watching(t)
	s.keepDeletedRows(t)
	s.Exec(t, insertRows("'t'", 65000)+";"+insertRows("'t'", 65000))
	q := s.floorsAbove(t, store)
	store.floorer.ofAllLanes.Load().at = time.Now().Add(time.Hour) // however slow the machine is
	for kind, values := range map[string]string{
		"ready":     "NULL, NULL, NULL",
		"scheduled": "UTC_TIMESTAMP() + INTERVAL 1 DAY, NULL, NULL",
		"blocked":   "NULL, 'blocked', NULL",
		"retried":   "NULL, 'retry', UTC_TIMESTAMP()",
	} {
		s.Exec(t, "DELETE FROM {{outbox}}; INSERT INTO {{outbox}} (topic, `key`, available_at, held, retry_at) VALUES ('t', 'k', "+values+"); ANALYZE TABLE {{outbox}}")
		id := storeapi.IntID(int64(s.Count(t, "SELECT MAX(id) FROM {{outbox}}")))
		fetchRows(t, store, q)
		behind := storetest.RaiseFloors(t, store, q, id)
		for name, call := range map[string]func() (any, error){
			"fetch":          func() (any, error) { return store.Fetch(t.Context(), q) },
			"fetch by topic": func() (any, error) { return store.fetch(t.Context(), q, horizon.FloorsOf(q), nil) },
			"fetch behind":   func() (any, error) { return store.Fetch(t.Context(), behind) },
			"probe":          func() (any, error) { return store.Probe(t.Context(), []storeapi.RowID{id}) },
			"retry":          func() (any, error) { return store.ReadKeys(t.Context(), []storeapi.Key{{Topic: "t", Key: "k"}}, 10) },
			"report":         func() (any, error) { return store.Report(t.Context()) },
			"floors":         func() (any, error) { return storetest.RaiseFloors(t, store, behind, id), nil },
			"new floors":     func() (any, error) { return storetest.RaiseFloors(t, store, q, id), nil },
			"proof":          func() (any, error) { return s.DB.Exec(bind(store.db.sql.ids, q.High.Int(), id.Int(), proofRows)) },
			"promotion":      func() (any, error) { return s.DB.Exec(bind(store.db.sql.scheduled, rawSQL(""), 10)) },
		} {
			// The deleted rows fill over 110 pages of the smallest index.
			if n := s.pagesRead(t, call); n > 100 {
				t.Errorf("%s with one %s row: %d pages", name, kind, n)
			}
		}
	}
}

func (s *setup) peeksSkipDeletedScheduledRows(t *testing.T) {
	store := s.watching(t)
	s.keepDeletedRows(t)
	s.Exec(t, "INSERT INTO {{outbox}} (topic, available_at) SELECT 't', UTC_TIMESTAMP() + INTERVAL 1 DAY FROM {{lane}} a, {{lane}} b")
	q := s.floorsAbove(t, store)
	q.Peek = true
	for _, insert := range []string{nextEvent, nextRetry} {
		s.Exec(t, insert)
		// The deleted rows fill over 90 pages.
		if n := s.pagesRead(t, func() (any, error) { return store.Fetch(t.Context(), q) }); n > 60 {
			t.Errorf("%d pages after %s", n, insert)
		}
	}

	// A full fetch passes them once, as a promotion does.
	q.Peek = false
	s.Exec(t, "INSERT INTO {{outbox}} (topic, available_at) VALUES ('t', UTC_TIMESTAMP() + INTERVAL 2 DAY)")
	s.Exec(t, "UPDATE {{outbox}} SET held = NULL, retry_at = NULL")
	once := s.pagesRead(t, func() (any, error) { return s.DB.Exec(bind(store.db.sql.scheduled, rawSQL(""), 10)) })
	full := s.pagesRead(t, func() (any, error) { return store.Fetch(t.Context(), q) })
	if t.Logf("a full fetch reads %d pages, a promotion %d", full, once); full > once*3/2 {
		t.Error("a full fetch passes the deleted rows more than once")
	}
}
