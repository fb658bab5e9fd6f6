package mysql

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func TestFetch_LooksUpMoreKeysThanAStatementHolds(t *testing.T) {
	tier.Full(t)
	onBoth(t, func(t *testing.T, d *database) {
		const keys = 10 * keysPerLookUp
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, insertRows("'t'", keys)+"; UPDATE {{outbox}} SET `key` = id")
		s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`, held) SELECT topic, `key`, 'blocked' FROM {{outbox}} WHERE id % 3 = 0")
		fetchRows(t, store, storeapi.FetchQuery{}) // the first read of a topic is short
		if f := fetchRows(t, store, storeapi.FetchQuery{Rows: 2 * keys}); len(f.Closed) != keys/3 || len(f.Rows) != keys-keys/3 {
			t.Errorf("%d open and %d closed rows of %d", len(f.Rows), len(f.Closed), keys)
		}
	})
}

func TestFetch_ThatGivesUpItsConnectionStillFindsClosedKeys(t *testing.T) {
	tier.Full(t)
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, nextRetry+nextEvent+"INSERT INTO {{outbox}} (topic, `key`, payload) SELECT 't', 'k', REPEAT('x', 500000) FROM {{lane}} LIMIT 50")
		f := boundedFetch(t, store, storeapi.FetchQuery{Rows: 100, Bytes: 1000, Without: []string{"paused"}})
		if len(f.Rows) != 0 || len(f.Closed) == 0 || !f.More {
			t.Errorf("%d open and %d closed rows behind a retry, more %t", len(f.Rows), len(f.Closed), f.More)
		}
	})
}

func TestFetch_BytesDoNotBoundTheRowsOfClosedKeys(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		// The key 0 is open. The key 100 is closed, and begins late.
		s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`, held) VALUES ('t', '1', 'blocked'), ('t', '2', 'blocked'), ('t', '3', 'blocked'), ('t', '100', 'blocked')")
		for _, key := range []string{"1", "2", "3", "0", "100", "1", "2", "0"} {
			s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`, payload) SELECT 't', '"+key+"', REPEAT('x', 10000) FROM {{lane}} LIMIT 10")
		}
		for _, c := range []struct{ rows, closed int }{{100, 60}, {100, 60}, {45, 35}} { // the second knows the rows' size
			f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: c.rows, Bytes: 35000})
			must(t, err)
			if len(f.Rows) != 0 || len(f.Closed) != c.closed || !f.More {
				t.Errorf("at most %d rows: %d open and %d closed, more %t", c.rows, len(f.Rows), len(f.Closed), f.More)
			}
			for i, r := range f.Closed {
				ascends := i == 0 || r.ID.Int() > f.Closed[i-1].ID.Int()
				isMark := r.Key.Key != "0" && r.Payload == nil
				if !isMark || !ascends {
					t.Errorf("closed row %d has the key %s, the id %v and %d bytes", i, r.Key.Key, r.ID, len(r.Payload))
				}
			}
		}
	})
}
