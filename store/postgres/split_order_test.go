package postgres

import (
	"errors"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/store/internal/branches"
	"github.com/postrider/postrider/store/internal/horizon"
)

func TestSplit_PassesNeitherDeletedRowsNorTheBacklog(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const many = 5000
	s := newSetup(t, option{})
	store := s.open(t)
	s.keepDeletedRows(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key, held) SELECT 't', 'k', CASE WHEN i % 2 = 0 THEN 'behind' END FROM generate_series(1, 2 * $1::int) i`, many)
	s.Exec(t, `DELETE FROM {{outbox}}`)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key, held) VALUES ('t', 'blocked', 'blocked')`)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key) SELECT 't', 'k' FROM generate_series(1, $1::int)`, many)
	q := provenFloors(t, store, storeapi.FetchQuery{Rows: 10})
	f, err := store.Fetch(t.Context(), q)
	must(t, err)
	with := s.entriesRead(t, store, splitSettings, store.splitter.moveStatement(branches.PartOf(splitOf(f.Rows[:5])), "", horizon.FloorsOf(q)))
	without := s.entriesRead(t, store, splitSettings, store.splitter.moveStatement(branches.PartOf(splitOf(f.Rows[5:])), "", nil))
	if left := s.Count(t, `SELECT count(*) FROM {{outbox}} WHERE topic = 't' AND key = 'k'`); with > 100 || without < 2*many || left != many-10 {
		t.Errorf("%d index entries with floors, %d without; %d rows left", with, without, left)
	}
}

func TestSplit_TrustsNoFloorAfterARestore(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key) VALUES ('t', 'k'), ('t', 'k'); CREATE TABLE {{outbox_backup}} AS TABLE {{outbox}}`)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	splitAll(t, store, f.Rows[:1])
	q := provenFloors(t, store, storeapi.FetchQuery{Rows: 10})
	_, err = store.Fetch(t.Context(), q)
	must(t, err)
	s.administer(t, `TRUNCATE {{outbox}}; INSERT INTO {{outbox}} OVERRIDING SYSTEM VALUE TABLE {{outbox_backup}}`)
	if results := splitAll(t, store, f.Rows[1:]); q.Floors["t"] != f.Rows[1].ID || !errors.Is(errors.Join(results...), storeapi.ErrBehindEarlier) {
		t.Errorf("results %v with the floors %v", results, q.Floors)
	}
}

// The rows of other keys are those of a split that is in flight.
func TestSplit_GathersNoLastIDsForRowsOfOtherKeys(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic, key) SELECT 't', 'k' || i FROM generate_series(1, 20) i`)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	var plan []string
	move := store.splitter.moveStatement(branches.PartOf(splitOf(f.Rows[10:])), "", nil)
	move.sql = "EXPLAIN (ANALYZE, COSTS OFF) " + move.sql
	move.row = func(v [][]byte) error { plan = append(plan, string(v[0])); return nil }
	must(t, store.db.run(t.Context(), splitSettings, move))
	_, last, _ := strings.Cut(strings.Join(plan, "\n"), "CTE last\n")
	if step, _, _ := strings.Cut(last, "\n"); !strings.Contains(step, "never executed") {
		t.Errorf("the last ids were gathered:\n%s", strings.Join(plan, "\n"))
	}
}
