package postgres

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/db/postgres/pgserver"
)

// A payload that the database builds of other tables, in whatever type; names are
// found in the outbox's schema and where the role finds them.
func TestResolve_BuildsPayloads(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	rows := s.write(t, "a", "b")
	s.Exec(t, `CREATE TABLE `+identifier(s.names.Schema)+`.features (key text, shape text, version int)`)
	s.Exec(t, `INSERT INTO `+identifier(s.names.Schema)+`.features VALUES ('a', 'point', 7)`)
	s.Exec(t, `CREATE TABLE public.units (name text)`)
	s.Exec(t, `INSERT INTO public.units VALUES ('m')`)
	s.Exec(t, `GRANT SELECT ON `+identifier(s.names.Schema)+`.features, public.units TO `+identifier(s.relayRole))
	store := s.open(t)
	for typ, want := range map[string][2]string{
		"jsonb": {`{"unit": "m", "shape": "point", "version": 7}`, `{"unit": "m", "shape": null, "version": null}`},
		"json":  {`{"shape" : "point", "version" : 7, "unit" : "m"}`, `{"shape" : null, "version" : null, "unit" : "m"}`},
		"text":  {`{"shape" : "point", "version" : 7, "unit" : "m"}`, `{"shape" : null, "version" : null, "unit" : "m"}`},
	} {
		built := "json"
		if typ == "jsonb" {
			built = typ
		}
		got := answers(t, store, fmt.Sprintf(`SELECT o.id::int, %s_build_object('shape', f.shape, 'version', f.version, 'unit', (SELECT name FROM units))::%s
			FROM outbox o LEFT JOIN features f USING (key) WHERE o.id = ANY($1) -- to the end`, built, typ), rows)
		if got[rows[0].ID] != want[0] || got[rows[1].ID] != want[1] {
			t.Errorf("%s: %q, %q", typ, got[rows[0].ID], got[rows[1].ID])
		}
	}
}

// A relay asks for an id that no row has, at its start and before a reload.
func TestResolve_ReportsAMissingPrivilegeWithoutAnEvent(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store, role := s.open(t), identifier(s.relayRole)
	const query = "SELECT o.id, r.id FROM outbox o LEFT JOIN public.orders r ON r.id = o.key WHERE o.id = ANY($1)"
	for _, step := range []struct {
		statement string
		refused   bool
	}{
		{"CREATE TABLE public.orders (id text)", true},
		{"GRANT SELECT ON public.orders TO " + role, false},
		{"ALTER TABLE public.orders ENABLE ROW LEVEL SECURITY", true},
		{"CREATE POLICY open ON public.orders USING (true)", false},
	} {
		s.Exec(t, step.statement)
		_, err := store.Resolve(t.Context(), query, []storeapi.RowID{{}}, func(storeapi.RowID, []byte) error { return nil })
		if step.refused && !errclass.IsMisconfigured(err) || !step.refused && err != nil {
			t.Errorf("after %s: %v", step.statement, err)
		}
	}
}

func answers(t *testing.T, store *Store, query string, rows []storeapi.Row) map[storeapi.RowID]string {
	t.Helper()
	got := map[storeapi.RowID]string{}
	_, err := store.Resolve(t.Context(), query, refsIDs(rows), func(id storeapi.RowID, p []byte) error { got[id] = string(p); return nil })
	must(t, err)
	return got
}

func refsIDs(rows []storeapi.Row) (ids []storeapi.RowID) {
	for _, r := range rows {
		ids = append(ids, r.ID)
	}
	return ids
}

// write inserts an event of each key.
func (s *setup) write(t *testing.T, keys ...string) []storeapi.Row {
	t.Helper()
	var rows []storeapi.Row
	for _, k := range keys {
		rows = append(rows, storeapi.Row{Key: storeapi.Key{Topic: "t", Key: k}, Payload: []byte("secret-4711")})
	}
	tx := s.Begin(t)
	rows = tx.Insert(t, rows...)
	tx.Commit(t)
	return rows
}

// What is wrong with a query is told with what to do, and without the data that the
// server quotes. It takes no connection from the store's own work, and is not taken
// for a failover.
func TestResolve_TellsWhatIsWrong(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	rows := s.write(t, "a", "b")
	store := s.open(t)
	before := leasePID(t, store)
	for query, want := range map[string][2]string{
		`SELECT id, payload FROM nowhere WHERE id = ANY($1)`:                                 {`relation "nowhere" does not exist`, ""},
		`SELECT id FROM outbox WHERE id = ANY($1)`:                                           {"1 columns", "id and payload"},
		`SELECT topic, payload FROM outbox WHERE id = ANY($1)`:                               {"first column", "integer"},
		`SELECT id, created_at FROM outbox WHERE id = ANY($1)`:                               {"second column", "cast"},
		`SELECT NULL::bigint, payload FROM outbox WHERE id = ANY($1)`:                        {"without an id", "outer join"},
		`DELETE FROM outbox WHERE id = ANY($1) RETURNING id, payload`:                        {"read-only", "only read"},
		`SELECT id, convert_from(payload, 'UTF8')::int::text FROM outbox WHERE id = ANY($1)`: {"SQLSTATE 22P02", "by hand"},
	} {
		_, err := store.Resolve(t.Context(), query, refsIDs(rows), func(storeapi.RowID, []byte) error { return nil })
		if err == nil || !strings.Contains(err.Error(), want[0]) || !strings.Contains(errclass.HintOf(err), want[1]) {
			t.Errorf("%s: %v (hint: %s)", query, err, errclass.HintOf(err))
		}
		if strings.Contains(fmt.Sprint(err, errclass.HintOf(err)), "4711") {
			t.Errorf("the error quotes a payload: %v", err)
		}
	}
	eventually(t, "the hint for a slow query", func() bool { // on a slow machine the time may be over before it begins
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := store.Resolve(ctx, `SELECT id, pg_sleep(600)::text FROM outbox WHERE id = ANY($1)`, refsIDs(rows), func(storeapi.RowID, []byte) error { return nil })
		if err == nil {
			t.Fatal("a query outlived its context")
		}
		return strings.Contains(errclass.HintOf(err), "publish_timeout")
	})
	if n := s.Count(t, `SELECT count(*) FROM {{outbox}}`); n != 2 || leasePID(t, store) != before {
		t.Errorf("%d rows left, or the connection of the lease was replaced", n)
	}
}

// Slow queries leave the store's own connections alone.
func TestResolve_HoldsUpNothingElse(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	rows := s.write(t, "a")
	store := s.open(t)
	ctx, cancel := context.WithCancel(t.Context())
	var group sync.WaitGroup
	for range 2 * connpool.Queries {
		group.Go(func() {
			for ctx.Err() == nil { // the server ends each after a while
				_, err := store.Resolve(ctx, `SELECT id, pg_sleep(600)::text FROM outbox WHERE id = ANY($1)`, refsIDs(rows), func(storeapi.RowID, []byte) error { return nil })
				if err == nil {
					t.Error("a query outlived its context")
				}
			}
		})
	}
	for s.Count(t, `SELECT count(*) FROM pg_stat_activity WHERE query LIKE '%pg_sleep(600)%' AND state = 'active' AND datname = current_database() AND pid <> pg_backend_pid()`) < connpool.Queries {
		time.Sleep(10 * time.Millisecond)
	}
	if f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10}); err != nil || len(f.Rows) != 1 {
		t.Errorf("fetched %d rows, %v", len(f.Rows), err)
	}
	cancel()
	group.Wait()
}

func leasePID(t *testing.T, store *Store) (pid int32) {
	t.Helper()
	must(t, store.db.runLease(t.Context(), statement{sql: pgserver.QueryPID, row: func(v [][]byte) error { pid = int4Value(v[0]); return nil }}))
	return pid
}
