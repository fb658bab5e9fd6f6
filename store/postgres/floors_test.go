package postgres

import (
	"database/sql"
	"strconv"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/horizon"
)

// A floor above an id that an open transaction drew would let the next event of
// the key overtake it.
func TestFloors_S06_NothingIsProvenWhileAWriterIsOpen(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	late, err := s.DB.BeginTx(t.Context(), nil)
	must(t, err)
	defer late.Rollback()
	const insert = `INSERT INTO {{outbox}} (topic, key) VALUES ('t', 'k') RETURNING id`
	_, err = late.Exec("SET CONSTRAINTS ALL IMMEDIATE") // so the event keeps its low id
	must(t, err)
	var lower int64
	must(t, late.QueryRow(s.names.Expand("postgres", insert)).Scan(&lower))
	seen := storeapi.IntID(int64(s.Count(t, insert)))
	for range 3 {
		if _, upTo, err := store.Floors(t.Context(), storeapi.FloorQuery{}); err != nil || upTo != (storeapi.RowID{}) {
			t.Fatalf("proven up to %v, %v while a writer is open", upTo, err)
		}
	}
	must(t, late.Commit())
	floors, upTo, err := store.Floors(t.Context(), storeapi.FloorQuery{})
	if err != nil || upTo != seen {
		t.Fatalf("proven up to %v, %v, want %v", upTo, err, seen)
	}
	if floor := floors["t"].Int(); floor > lower {
		t.Errorf("floor %d lies above the late commit %d", floor, lower)
	}
}

// A transaction that never writes the outbox keeps no floor from rising, however
// old it is.
func TestFloors_S03_AnUnrelatedTransactionDoesNotMatter(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	old, err := s.DB.BeginTx(t.Context(), nil)
	must(t, err)
	defer old.Rollback()
	if _, err := old.Exec(`SELECT pg_current_xact_id()`); err != nil {
		t.Fatal(err)
	}
	s.insert(t, 3)
	seen := storeapi.IntID(int64(s.Count(t, `SELECT max(id) FROM {{outbox}}`)))
	if _, upTo, err := store.Floors(t.Context(), storeapi.FloorQuery{}); err != nil || upTo != seen {
		t.Errorf("proven up to %v, %v, want %v", upTo, err, seen)
	}
}

// The rows of other relays' lanes are told apart one by one: 200,000 that a peer
// cannot send took each fetch of the others a second.
func TestFloors_PassOverTheBacklogOfOtherLanes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	var mine driver.Lanes
	for lane := range 128 {
		mine.Add(uint8(lane))
	}
	keys := map[bool]string{} // one of ours, one of theirs
	for i := 0; len(keys) < 2; i++ {
		k := strconv.Itoa(i)
		keys[mine.Has(storeapi.LaneOf(k, [16]byte{}))] = k
	}
	const insert = `INSERT INTO {{outbox}} (topic, key, payload) SELECT 't', $1::text, '\x01' FROM generate_series(1, $2::int) i`
	s.Exec(t, insert, keys[false], 20000)
	s.Exec(t, insert, keys[true], 10)
	s.Exec(t, insert, keys[false], 10)
	q := storeapi.FloorQuery{Lanes: &mine}
	var err error
	if q.Floors, q.High, err = store.Floors(t.Context(), q); err != nil || q.Floors["t"] != storeapi.IntID(20001) || q.High != storeapi.IntID(20020) {
		t.Fatalf("floors %v up to %v, %v", q.Floors, q.High, err)
	}
	fetch := storeapi.FetchQuery{Rows: 100, Bytes: 1 << 20, Lanes: &mine}
	slow := store.explainFetch(t, fetch).buffers()
	fetch.Floors, fetch.High = q.Floors, q.High
	if n := store.explainFetch(t, fetch).buffers(); n > 100 || n > slow/5 {
		t.Errorf("%d buffers with floors, %d without", n, slow)
	}
	f, err := store.Fetch(t.Context(), fetch)
	if err != nil || len(f.Rows) != 10 {
		t.Errorf("%d rows of 10, %v", len(f.Rows), err)
	}
	again := store.explain(t, fetchSettings, statement{sql: store.db.sql.floors, params: floorParams(q, q.High.Int())})
	if n := again.buffers(); n > 100 {
		t.Errorf("%d buffers for moving the floors up", n)
	}
	s.Exec(t, `DELETE FROM {{outbox}} WHERE key = $1`, keys[true])
	if floors, _, err := store.Floors(t.Context(), q); err != nil || floors["t"] != storeapi.IntID(20021) {
		t.Errorf("floors %v where nothing of ours is left, %v", floors, err)
	}
}

// Under a held snapshot the highest ids are those of removed rows.
func TestFloors_S03_DoNotWalkOverWhatWasRemoved(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.insert(t, 20000)
	old, err := s.DB.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	must(t, err)
	defer old.Rollback()
	if _, err := old.Exec(`SELECT 1`); err != nil {
		t.Fatal(err)
	}
	s.Exec(t, `DELETE FROM {{outbox}}`)
	must(t, store.db.run(t.Context(), fetchSettings, store.db.sql.observe(0, new(horizon.Observation)))) // loads the catalog
	plan := store.explain(t, fetchSettings, store.db.sql.observe(20000, nil))
	if n := plan.buffers(); n > 100 {
		t.Errorf("%d buffers to check a horizon", n)
	}
}

// A session that has ids in store writes low ones in later transactions, which no
// lock tells of.
func TestFloors_NothingIsProvenWhereIDsAreCached(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, `ALTER TABLE {{outbox}} ALTER COLUMN id SET CACHE 20`)
	store := s.open(t)
	s.insert(t, 3)
	if _, upTo, err := store.Floors(t.Context(), storeapi.FloorQuery{}); err != nil || upTo != (storeapi.RowID{}) {
		t.Errorf("proven up to %v, %v", upTo, err)
	}
}
