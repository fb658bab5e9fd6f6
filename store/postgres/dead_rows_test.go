package postgres

import (
	"context"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/horizon"
)

// indexReads makes each transaction of the store count the index entries of the outbox that it
// has read. The function that it returns gives the last count. That count can include earlier
// transactions of the same connection, so those must have read an empty table.
func (s *setup) indexReads(store *Store) func() int64 {
	var read int64
	store.db.guards = []statement{{
		sql: `SELECT sum(pg_stat_get_xact_tuples_returned(indexrelid))::bigint FROM pg_index WHERE indrelid = ` +
			literal(s.names.Expand(outbox.Postgres, "{{outbox}}")) + `::regclass`,
		row: func(v [][]byte) error { read = int8Value(v[0]); return nil },
	}}
	return func() int64 { return read }
}

// entriesRead returns the index entries of the outbox that a statement reads.
func (s *setup) entriesRead(t *testing.T, store *Store, settings []setting, st statement) int64 {
	t.Helper()
	read, before := s.indexReads(store), int64(0)
	count := statement{sql: store.db.guards[0].sql, row: func(v [][]byte) error { before = int8Value(v[0]); return nil }}
	must(t, store.db.run(t.Context(), settings, count, st))
	return read() - before
}

// keepDeletedRows holds a transaction open, so that rows deleted from now on are not marked as dead.
func (s *setup) keepDeletedRows(t *testing.T) {
	t.Helper()
	old, err := s.db.BeginTx(context.WithoutCancel(t.Context()), nil)
	must(t, err)
	t.Cleanup(func() { _ = old.Rollback() })
	_, err = old.Exec(`SELECT pg_current_xact_id()`)
	must(t, err)
}

func TestFetch_PassesOverDeletedRowsOnce(t *testing.T) {
	t.Parallel()
	const deleted = 3000
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 't' || i % 3 FROM generate_series(1, $1::int + 30) i`, deleted)
	s.keepDeletedRows(t)
	s.Exec(t, `DELETE FROM {{outbox}} WHERE id <= $1`, deleted)
	read := s.indexReads(store)
	f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 99, Bytes: 1 << 20})
	if err != nil || len(f.Rows) != 30 || read() < deleted || read() > deleted+100 {
		t.Errorf("read %d index entries for %d rows behind %d deleted ones: %v", read(), len(f.Rows), deleted, err)
	}
}

func TestFloors_KeepEveryReadOffTheDeletedRows(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const deleted = 20000
	s := newSetup(t, option{})
	store := s.open(t)
	s.keepDeletedRows(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 't' || i % 3 FROM generate_series(1, $1::int + 2) i`, deleted)
	s.Exec(t, `DELETE FROM {{outbox}} WHERE id <= $1`, deleted)
	floored := provenFloors(t, store, storeapi.FetchQuery{Rows: 100})
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key, held, retry_at) VALUES ('t1', 'k', 'retry', now()), ('t2', 'k', NULL, NULL)`)
	buffers := func(q storeapi.FetchQuery) map[string]int {
		floors, out := horizon.FloorsOf(q), map[string]int{}
		for name, p := range map[string]plan{
			"fetch":  store.explainFetch(t, q),
			"peek":   store.explain(t, fetchSettings, store.fetcher.fetchStatement(t.Context(), q, store.db.opened.Load(), peekForm)),
			"floors": store.explain(t, fetchSettings, statement{sql: store.db.sql.floors, params: floorParams(storeapi.FloorQuery{Floors: q.Floors, High: q.High}, deleted+4)}),
			"retry":  store.explain(t, readKeysSettings, store.readKeysStatement(t.Context(), floors, []storeapi.Key{{Topic: "t1", Key: "k"}}, 10)),
			"report": store.explain(t, fetchSettings, store.fetcher.count(reportRows, floors, nil)),
		} {
			out[name] = int(p.buffers())
		}
		return out
	}
	without, with := buffers(storeapi.FetchQuery{Rows: 100}), buffers(floored)
	t.Logf("buffers without floors %v, with floors %v", without, with)
	for name := range with {
		if with[name] > 100 || without[name] < 250 {
			t.Errorf("%s: %d buffers with floors, %d without", name, with[name], without[name])
		}
	}
}

func TestReport_SkipsDeletedRowsWithFloorsOfSomeLanes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const deleted = 5000
	s := newSetup(t, option{})
	store := s.open(t)
	s.keepDeletedRows(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key) SELECT 't' || i % 3, i FROM generate_series(1, $1::int + 20) i`, deleted)
	s.Exec(t, `DELETE FROM {{outbox}} WHERE id <= $1`, deleted)
	q := storeapi.FetchQuery{Rows: 100, Lanes: &driver.Lanes{1}}
	for added := range int64(3) { // from scratch, and then from the last floors
		q = storetest.RaiseFloors(t, store, q, storeapi.IntID(deleted+20+added))
		_, err := store.Fetch(t.Context(), q)
		must(t, err)
		s.Exec(t, `INSERT INTO {{outbox}} (topic) VALUES ('new')`)
		if r, err := store.Report(t.Context()); err != nil || r.PendingEvents != 21+added {
			t.Errorf("%d events of %d: %v", r.PendingEvents, 21+added, err)
		}
	}
	with := store.explain(t, fetchSettings, store.fetcher.count(reportRows, store.fetcher.forReport(), nil)).buffers()
	if without := store.explain(t, fetchSettings, store.fetcher.count(reportRows, nil, nil)).buffers(); with > without/3 {
		t.Errorf("%d buffers with floors, %d without", with, without)
	}
	s.Exec(t, `TRUNCATE {{outbox}} RESTART IDENTITY`)
	s.put(t, "reused")
	if r, err := store.Report(t.Context()); err != nil || r.PendingEvents != 1 {
		t.Errorf("%d events of 1 after ids were reused: %v", r.PendingEvents, err)
	}
}

func TestFloors_HideNoTopicBehindManyNewRows(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic) VALUES ('paused')`)
	q := provenFloors(t, store, storeapi.FetchQuery{Rows: 100, Without: []string{"paused"}})
	s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 'paused' FROM generate_series(1, 10 * `+freshRows+`)`)
	s.Exec(t, `INSERT INTO {{outbox}} (topic) VALUES ('quiet')`)
	for range 2 {
		if f, err := store.Fetch(t.Context(), q); err != nil || len(f.Rows) != 1 {
			t.Errorf("%d rows of 1 with floors up to %v: %v", len(f.Rows), q.High, err)
		}
		q = provenFloors(t, store, q)
	}
}

func TestSettle_OnlyABulkOfRowsWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	var mode string
	store.db.guards = []statement{{ // runs in each transaction of the store
		sql: `SELECT current_setting('synchronous_commit')`, row: func(v [][]byte) error { mode = string(v[0]); return nil },
	}}
	s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 't' FROM generate_series(1, $1::int)`, 2*bulkRows)
	for rows, want := range map[int]string{bulkRows: "local", bulkRows - 1: "off"} {
		f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: rows})
		if err != nil || len(f.Rows) != rows {
			t.Fatalf("%d rows of %d: %v", len(f.Rows), rows, err)
		}
		var all storeapi.Settlement
		for _, r := range f.Rows {
			all.Delivered = append(all.Delivered, r.Ref)
		}
		_, err = store.Settle(t.Context(), all)
		if err != nil || mode != want {
			t.Errorf("%d rows: synchronous_commit = %s, want %s: %v", rows, mode, want, err)
		}
	}
}
