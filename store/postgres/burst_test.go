package postgres

import (
	"fmt"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/branches"
)

// A healthy outbox is empty when autovacuum looks at it. To the planner every plan then costs
// the same, and a session keeps the one that it chose when a burst comes. In a backlog, the same
// is true of the indexes of held and scheduled rows.
func TestS22_PlansMadeForAnEmptyOutboxBearABurst(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const burst, batch = 5000, 20
	for name, look := range map[string]struct {
		command string
		backlog int
		retries int // of the held rows; the others wait behind them
	}{
		"analyzed": {"ANALYZE", 0, burst}, "vacuumed": {"VACUUM ANALYZE", 0, burst}, "vacuumed in a backlog": {"VACUUM ANALYZE", 1000, 10},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSetup(t, option{})
			s.Exec(t, `ALTER TABLE {{outbox}} SET (autovacuum_enabled = off)`)
			s.fillMixed(t, 100, 100)
			s.Exec(t, `DELETE FROM {{outbox}}`)
			s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 't' FROM generate_series(1, $1::int)`, look.backlog) // one topic makes outbox_held look cheap
			s.Exec(t, look.command+` {{outbox}}`)
			s.Exec(t, `DELETE FROM {{outbox}}`)
			store := s.open(t)
			s.rowsRead(t, store, batch)

			s.Exec(t, `INSERT INTO {{outbox}} (topic, key, held, retry_at)
				SELECT 't', 'held' || i % $2::int, CASE WHEN i <= $2 THEN 'retry' ELSE 'behind' END, CASE WHEN i <= $2 THEN now() + interval '1 hour' END
				FROM generate_series(1, $1::int) i`, burst, look.retries)
			s.Exec(t, `INSERT INTO {{outbox}} (topic, key) SELECT 't', 'k' || i FROM generate_series(1, $1::int) i`, burst)
			s.Exec(t, `INSERT INTO {{outbox}} (topic, queued_at, available_at)
				SELECT 't', now() - interval '1 day', now() - i * interval '1 second' FROM generate_series(1, $1::int) i`, burst)
			for session, store := range map[string]*Store{"old": store, "new": s.open(t)} {
				for name, rows := range s.rowsRead(t, store, batch) {
					if rows >= burst/2 {
						t.Errorf("%s session: %s reads %d rows for %d", session, name, rows, batch)
					}
				}
			}
		})
	}
}

// rowsRead runs each hot statement as the store does, prepared, and counts what it read of
// the outbox and its indexes.
func (s *setup) rowsRead(t testing.TB, store *Store, batch int) map[string]int64 {
	t.Helper()
	table := literal(s.names.Expand(outbox.Postgres, "{{outbox}}")) + "::regclass"
	read := map[string]int64{}
	run := func(name string, settings []setting, st statement) {
		count := func(sign int64) statement {
			return statement{
				sql: `SELECT sum(pg_stat_get_xact_tuples_returned(indexrelid))::bigint + pg_stat_get_xact_tuples_returned(` + table + `)
					FROM pg_index WHERE indrelid = ` + table,
				row: func(v [][]byte) error { read[name] += sign * int8Value(v[0]); return nil },
			}
		}
		if err := store.db.run(t.Context(), settings, count(-1), statement{sql: st.sql, params: st.params}, count(1)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	open := store.db.opened.Load()
	for name, q := range map[string]storeapi.FetchQuery{
		"fetch": {}, "peek": {Peek: true}, "fetch with floors": {Floors: map[string]storeapi.RowID{"t": {}}},
	} {
		q.Rows = batch
		run(name, fetchSettings, store.fetcher.fetchStatement(t.Context(), q, open, generalForm))
		run("plain "+name, fetchSettings, store.fetcher.fetchStatement(t.Context(), q, open, plainFormOf(q)))
		run(name+" by ranges", fetchSettings, store.fetcher.fetchStatement(t.Context(), q, open, rangesForm))
	}
	run("short fetch", fetchSettings, store.fetcher.fetchStatement(t.Context(), storeapi.FetchQuery{Rows: batch}, open, shortForm))
	run("read keys", readKeysSettings, store.readKeysStatement(t.Context(), nil, []storeapi.Key{{Topic: "t", Key: "held7"}}, batch))
	ref := storeapi.Ref{ID: storeapi.IntID(200)}
	all := storeapi.Settlement{Delivered: []storeapi.Ref{ref}, Marks: []storeapi.Mark{{Ref: ref}}, Dead: []storeapi.Death{{Ref: ref}}}
	for _, history := range []bool{true, false} {
		list, _ := store.settler.statements(all, history, true)
		for i, st := range list {
			run(fmt.Sprintf("settle %d, history %t", i, history), settleSettings, st)
		}
	}
	limit := int4Param(int32(batch))
	run("report", fetchSettings, store.fetcher.count(int32(batch), nil, nil))
	run("compete", settleSettings, store.claimStatement(t.Context(), storeapi.ClaimQuery{Rows: batch}))
	run("copy", settleSettings, store.settler.copyStatement(all))
	run("split", splitSettings, store.splitter.moveStatement(branches.PartOf(splitOf([]storeapi.Row{{Ref: ref, Key: storeapi.Key{Topic: "t"}}})), "", nil))
	run("topics of copies", settleSettings, store.splitter.topicsOfCopies([]string{"t"}, new([]string)))
	run("promote", settleSettings, statement{sql: store.db.cfg.expand(queryPromote("")), params: []param{limit}})
	_, err := store.Fetch(t.Context(), storetest.RaiseFloors(t, store, storeapi.FetchQuery{}, storeapi.IntID(1)))
	must(t, err)
	run("schedule floor", fetchSettings, store.fetcher.raiseSchedule(store.fetcher.inUse.Load(), new(scheduleFloor)))
	run("promote with floors", settleSettings, store.fetcher.promotion(int32(batch), ""))
	return read
}
