package mysql

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

func TestFloors_APeekNoticesTheFirstHeldRow(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.watching(t)
		s.Exec(t, plainInsert)
		q := s.floorsAbove(t, store)
		q.Peek = true
		s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`) VALUES ('t', 'k'), ('t', 'k'), ('t', 'other')")
		for _, lanes := range []*driver.Lanes{nil, new(storeapi.AllLanes.Minus(driver.Lanes{1}))} {
			q.Lanes = lanes
			s.Exec(t, "UPDATE {{outbox}} SET held = NULL")
			fetchRows(t, store, storeapi.FetchQuery{Rows: 10})
			if f := fetchRows(t, store, q); len(f.Rows) != 3 {
				t.Fatalf("%d rows of 3 while nothing is held", len(f.Rows))
			}
			s.Exec(t, "UPDATE {{outbox}} SET held = 'blocked' ORDER BY id LIMIT 1")
			for range 2 {
				if f := fetchRows(t, store, q); len(f.Rows) != 1 || f.Rows[0].Key.Key != "other" || len(f.Closed) != 1 {
					t.Errorf("rows %v, closed %v", f.Rows, f.Closed)
				}
			}
		}
	})
}

func (s *setup) peeksSkipDeletedHeldRows(t *testing.T) {
	store := s.watching(t)
	s.Exec(t, insertRows("'t'", 50000)+"; UPDATE {{outbox}} SET `key` = id, held = 'retry', retry_at = UTC_TIMESTAMP()")
	q := s.floorsAbove(t, store)
	q.Peek = true
	s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`) VALUES ('t', 'k')")
	for _, state := range []string{"nothing is held", "a row is held"} {
		fetchRows(t, store, storeapi.FetchQuery{Rows: 10})
		if n := s.pagesRead(t, func() (any, error) { return store.Fetch(t.Context(), q) }); n > 40 {
			t.Errorf("%d pages while %s", n, state)
		}
		s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`, held, retry_at) VALUES ('t', 'other', 'retry', UTC_TIMESTAMP() + INTERVAL 1 MINUTE)")
	}
}
