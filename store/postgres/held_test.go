package postgres

import (
	"slices"
	"strconv"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/horizon"
)

const insertRetry = `INSERT INTO {{outbox}} (topic, key, held, retry_at) VALUES ('t', $1, 'retry', clock_timestamp())`

func TestFloors_KeepFetchesOffTheRetriedRows(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const deleted = 6000
	s := newSetup(t, option{})
	store := s.open(t)
	s.keepDeletedRows(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key, held, retry_at)
		SELECT 't', (ARRAY['k', 'other', ''])[i % 3 + 1], 'retry', now() - i * interval '1 ms' FROM generate_series(1, $1::int) i`, deleted)
	s.Exec(t, `DELETE FROM {{outbox}}`)
	q := provenFloors(t, store, storeapi.FetchQuery{Rows: 100})
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key) VALUES ('t', 'k'), ('t', 'other')`)
	keys := []storeapi.Key{{Topic: "t", Key: "k"}, {Topic: "t"}}

	entries := func(q storeapi.FetchQuery) map[string]int64 {
		out := map[string]int64{"keys": s.entriesRead(t, store, readKeysSettings, store.readKeysStatement(t.Context(), horizon.FloorsOf(q), keys, 10))}
		for name, form := range map[string]fetchForm{"general": generalForm, "plain": plainForm, "peek": peekForm, "ranges": rangesForm} {
			out[name] = s.entriesRead(t, store, fetchSettings, store.fetcher.fetchStatement(t.Context(), q, store.db.opened.Load(), form))
		}
		return out
	}
	check := func(state string) {
		without := entries(storeapi.FetchQuery{Rows: 100})
		for name, n := range entries(q) {
			if n > 100 || without[name] < deleted/3 {
				t.Errorf("%s, %s: %d index entries with floors, %d without", state, name, n, without[name])
			}
		}
	}
	check("nothing held")
	s.Exec(t, insertRetry, "k")
	s.Exec(t, insertRetry, "")
	check("retries due")
	q = provenFloors(t, store, storeapi.FetchQuery{Rows: 100})
	check("retries due when the floors were computed")
	if f, err := store.Fetch(t.Context(), q); err != nil || len(f.Rows) != 1 || len(f.Closed) != 1 || len(f.Due) != 2 {
		t.Errorf("%d rows of 1, %d closed of 1, due %v: %v", len(f.Rows), len(f.Closed), f.Due, err)
	}
}

// Where the floor lies below them, each row of a key would otherwise pass that key's deleted rows.
func TestFloors_PassTheRetriedRowsAboveThemOnce(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	const deleted, ready = 10 * fewRetried, 50
	d := newDatabase(t, databaseOption{})
	for _, cause := range []string{"an old ready row", "a backlog that drains later"} {
		t.Run(cause, func(t *testing.T) {
			s := newSetup(t, option{in: d})
			store, q := s.open(t), storeapi.FetchQuery{Rows: 100, Without: []string{"paused"}}
			s.keepDeletedRows(t)
			s.Exec(t, `INSERT INTO {{outbox}} (topic) VALUES ('paused')`)
			s.Exec(t, `INSERT INTO {{outbox}} (topic, key, held) SELECT 't', 'k', 'behind' FROM generate_series(1, $1::int)`, deleted)
			if cause == "a backlog that drains later" {
				q = provenFloors(t, store, q)
				_, err := store.ReadKeys(t.Context(), []storeapi.Key{{Topic: "t", Key: "k"}}, deleted)
				must(t, err)
			}
			s.Exec(t, `DELETE FROM {{outbox}} WHERE topic = 't'`)
			q = provenFloors(t, store, q)
			s.Exec(t, `INSERT INTO {{outbox}} (topic, key) SELECT 't', 'k' FROM generate_series(1, $1::int)`, ready)
			n := s.entriesRead(t, store, fetchSettings, store.fetcher.fetchStatement(t.Context(), q, store.db.opened.Load(), peekForm))
			if n < deleted || n > 3*deleted {
				t.Errorf("%d index entries for %d rows behind %d deleted ones", n, ready, deleted)
			}
		})
	}
}

// No key has many deleted rows here, so the look-ups are cheaper than asking whether anything is held.
func TestFloors_HoldWhileManyKeysAreRetried(t *testing.T) {
	t.Parallel()
	tier.Full(t)
	keys := make([]storeapi.Key, 10*fewRetried)
	for i := range keys {
		keys[i] = storeapi.Key{Topic: "t", Key: strconv.Itoa(i)}
	}
	s := newSetup(t, option{})
	store := s.open(t)
	s.keepDeletedRows(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key, held, retry_at) SELECT 't', i, 'retry', now() FROM generate_series(0, $1::int - 1) i`, len(keys))
	s.Exec(t, `DELETE FROM {{outbox}} WHERE id > 1000`)
	q := provenFloors(t, store, storeapi.FetchQuery{Rows: 100})
	_, err := store.ReadKeys(t.Context(), keys[:1000], 1)
	must(t, err)
	s.Exec(t, `DELETE FROM {{outbox}}`)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key) VALUES ('t', '1'), ('t', '2')`)
	if n := s.entriesRead(t, store, fetchSettings, store.fetcher.fetchStatement(t.Context(), q, store.db.opened.Load(), peekForm)); n > 100 {
		t.Errorf("%d index entries for 2 rows", n)
	}
}

func TestFloors_HideNoHeldRow(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, databaseOption{})
	const hold = `UPDATE {{outbox}} SET held = 'retry', retry_at = clock_timestamp() WHERE id = 1`
	// Each case makes row 1 a due retry. floors computes them from scratch for some lanes.
	for name, change := range map[string]func(t *testing.T, s *setup, floors func(*driver.Lanes)){
		"a mark that commits late": func(t *testing.T, s *setup, floors func(*driver.Lanes)) {
			floors(nil)
			late, err := s.DB.BeginTx(t.Context(), nil)
			must(t, err)
			defer late.Rollback()
			_, err = late.Exec(s.names.Expand(outbox.Postgres, hold))
			must(t, err)
			for range 3 {
				floors(nil)
			}
			must(t, late.Commit())
		},
		"a mark in another relay's lane": func(t *testing.T, s *setup, floors func(*driver.Lanes)) {
			floors(&driver.Lanes{})
			s.Exec(t, hold)
		},
		"a key behind many closed ones": func(t *testing.T, s *setup, floors func(*driver.Lanes)) {
			s.Exec(t, `INSERT INTO {{outbox}} (topic, key, held) SELECT 'a', i, 'blocked' FROM generate_series(1, $1::int) i`, 10*floorKeys)
			s.Exec(t, hold)
			floors(nil)
		},
		"a manual UPDATE, and floors from scratch": func(t *testing.T, s *setup, floors func(*driver.Lanes)) {
			floors(nil)
			s.Exec(t, `UPDATE {{outbox}} SET held = 'retry', retry_at = '2001-01-01' WHERE id = 1`)
			floors(nil)
		},
		"ids that are reused": func(t *testing.T, s *setup, floors func(*driver.Lanes)) {
			s.Exec(t, `DELETE FROM {{outbox}}`)
			floors(nil)
			s.Exec(t, `TRUNCATE {{outbox}} RESTART IDENTITY`)
			s.Exec(t, `INSERT INTO {{outbox}} (topic, key, held, retry_at) VALUES ('t', 'k', 'retry', '2001-01-01')`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "a mark that commits late" {
				tier.Full(t)
			}
			s := newSetup(t, option{in: d})
			store, key := s.open(t), storeapi.Key{Topic: "t", Key: "k"}
			s.Exec(t, `INSERT INTO {{outbox}} (topic, key) VALUES ('t', 'k')`)
			s.Exec(t, `SELECT setval(pg_get_serial_sequence('{{outbox}}', 'id'), 1000)`)
			var q storeapi.FetchQuery
			change(t, s, func(lanes *driver.Lanes) {
				q = storetest.RaiseFloors(t, store, storeapi.FetchQuery{Rows: 10, Lanes: lanes}, storeapi.IntID(1000))
			})
			s.Exec(t, `INSERT INTO {{outbox}} (topic, key) VALUES ('t', 'k')`)
			q.Lanes = nil
			f, err := store.Fetch(t.Context(), q)
			if err != nil || len(f.Rows) != 0 || len(f.Closed) != 1 || !slices.Contains(f.Due, key) {
				t.Errorf("%d open rows of 0, %d closed of 1, due %v: %v", len(f.Rows), len(f.Closed), f.Due, err)
			}
			if k, err := store.ReadKeys(t.Context(), []storeapi.Key{key}, 10); err != nil || len(k[0].Rows) != 1 || k[0].Open {
				t.Errorf("read %+v: %v", k, err)
			}
		})
	}
}
