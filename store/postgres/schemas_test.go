package postgres

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

func twoTenants(t *testing.T) (e *estate, a, b *setup) {
	t.Parallel()
	e = newEstate(t, newDatabase(t, databaseOption{}))
	return e, e.tenant(t, "a"), e.tenant(t, "b")
}

// transactions counts those of one fetch, with no census due.
func transactions(t testing.TB, s *Schemas, q storeapi.FetchQuery) int64 {
	t.Helper()
	s.counted = time.Now().Add(time.Hour)
	pool := s.hub.db.pool
	before := pool.Acquired()
	ask(t, s, q)
	return pool.Acquired() - before
}

func TestSchemas_S48_IdleSchemasCostWhatOneCosts(t *testing.T) {
	tier.Full(t)
	e, a, b := twoTenants(t)
	all, n := []*setup{a, b}, tenantsPerCall+2
	if tier.Soaking() {
		n = 500
	}
	for len(all) < n {
		all = append(all, e.tenant(t, fmt.Sprint(len(all))))
	}
	s := e.open(t)
	e.rest(t, s)
	unlock := a.lockOutbox(t) // it is not even touched
	if got := transactions(t, s, storeapi.FetchQuery{Arm: time.Second}); got != 1 || len(s.Troubles()) > 0 {
		t.Errorf("%d transactions for an idle fetch, troubles %v", got, s.Troubles())
	}
	unlock()

	var down storeapi.FetchQuery
	for _, one := range all {
		one.Exec(t, `INSERT INTO {{outbox}} (topic, key, held) VALUES ('down', 'k', NULL), ('down', 'l', 'behind')`)
		down.Without = append(down.Without, naming.SchemaPrefix(one.names.Schema)+"down")
	}
	askEach(t, s, down, tenantsPerCall)
	eventually(t, "schemas whose events all wait are left alone", func() bool { return transactions(t, s, down) == 1 })
	b.put(t, "b")
	if got := payloadsOf(ask(t, s, down).Rows); !slices.Equal(got, []string{"b"}) {
		t.Errorf("beside those that wait: %v", got)
	}

	var held []storeapi.Key
	for after, more := (storeapi.Key{}), true; more; more = after != (storeapi.Key{}) {
		keys, next, err := s.HeldKeys(t.Context(), after, 1000)
		must(t, err)
		held, after = append(held, keys...), next
	}
	reads, err := s.ReadKeys(t.Context(), held, 10)
	if err != nil || len(reads) != n {
		t.Fatalf("%d closed keys of %d, %v", len(reads), n, err)
	}
	for i, read := range reads {
		if len(read.Rows) != 1 || read.Rows[0].Key != held[i] {
			t.Errorf("key %v: %+v", held[i], read)
		}
	}
}

func TestSchemas_PreparedStatementsAreBounded(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	store := newSetup(t, option{}).open(t, func(c *Config) { c.MaxConns = 1 })
	var plans int64
	for i := range maxPrepared + 1 {
		err := store.db.run(t.Context(), nil, statement{
			sql: fmt.Sprintf("SELECT count(*), %d FROM pg_prepared_statements", i),
			row: func(v [][]byte) error { plans = int8Value(v[0]); return nil },
		})
		must(t, err)
	}
	if plans > maxPrepared {
		t.Errorf("%d prepared statements", plans)
	}
}

func TestSchemas_S01_ALateCommitIsFoundAfterItsSchemaWasTidied(t *testing.T) {
	e, a, _ := twoTenants(t)
	s := e.open(t)
	late := a.Begin(t)
	late.Insert(t, storeapi.Row{Key: storeapi.Key{Topic: "t", Key: "l"}, Payload: []byte("late")})
	a.put(t, "early")
	deliver(t, s, await(t, s, "early"))
	e.rest(t, s)
	late.Commit(t)
	if got := payloadsOf(ask(t, s, storeapi.FetchQuery{}).Rows); !slices.Equal(got, []string{"late"}) {
		t.Errorf("fetched %v", got)
	}
}

// A fetch arms the doorbell before it knows whether there are rows, and disarms it if there are.
func TestSchemas_AFetchThatDisarmsWakesTheOtherRelays(t *testing.T) {
	e, a, _ := twoTenants(t)
	s := e.open(t)
	e.rest(t, s)
	rings := listen(t, e.open(t).hub)
	a.put(t, "a")
	before, lanes := rings.Load(), driver.Lanes{}
	lanes.Add(storeapi.LaneOf("k", outbox.ID{}))
	if f := ask(t, s, storeapi.FetchQuery{Arm: time.Second, Lanes: &lanes}); f.Armed || len(f.Rows) != 1 {
		t.Fatalf("armed: %t, with %d rows", f.Armed, len(f.Rows))
	}
	eventually(t, "the other relay is notified", func() bool { return rings.Load() > before })
}

func TestSchemas_S97_AFloodLeavesRoomForOthers(t *testing.T) {
	e, a, b := twoTenants(t)
	a.put(t, slices.Repeat([]string{"a"}, 100)...)
	b.put(t, "b")
	s := e.open(t)
	if f := ask(t, s, storeapi.FetchQuery{Rows: 10}); len(f.Rows) > 10 || !f.More || !slices.Contains(payloadsOf(f.Rows), "b") {
		t.Errorf("%v, more %v", payloadsOf(f.Rows), f.More)
	}
	for _, q := range []storeapi.FetchQuery{{Rows: 1}, {Bytes: 3}} {
		if got := payloadsOf(append(ask(t, s, q).Rows, ask(t, s, q).Rows...)); !slices.Equal(got, []string{"a", "b"}) {
			t.Errorf("with room for one they take turns: %v", got)
		}
	}
}

func TestSchemas_ALockedOneHoldsNobodyAndRepeatsNothing(t *testing.T) {
	e, a, b := twoTenants(t)
	s := e.open(t, impatient)
	a.put(t, "a1")
	b.put(t, "b1")
	rows := await(t, s, "a1", "b1")
	a.put(t, "a2")
	unlock := a.lockOutbox(t)
	deliver(t, s, rows)
	b.put(t, "b2")
	deliver(t, s, await(t, s, "b2"))
	if trouble := troubleOf(s, a); trouble.Served || !strings.Contains(trouble.Hint, "pg_locks") {
		t.Errorf("%+v", trouble)
	}
	if report, err := s.Report(t.Context()); err != nil || !report.Estimated {
		t.Errorf("%+v, %v", report, err)
	}
	owedDuringLock := s.OwesDeliveries()
	unlock()
	eventually(t, "served again", func() bool { rows = ask(t, s, storeapi.FetchQuery{}).Rows; return len(rows) > 0 })
	if !owedDuringLock || s.OwesDeliveries() {
		t.Errorf("deliveries are owed during the lock: %t, and after it: %t", owedDuringLock, s.OwesDeliveries())
	}
	if got := payloadsOf(rows); !slices.Equal(got, []string{"a2"}) || len(a.Look(t).Delivered) != 1 || troubleOf(s, a).Problem != "" {
		t.Errorf("fetched %v, troubles %v", got, s.Troubles())
	}
}

func TestSchemas_LockedDeadLettersStopNoOtherOutcome(t *testing.T) {
	tier.Full(t)
	e, a, _ := twoTenants(t)
	s := e.open(t, impatient)
	a.put(t, "a1")
	a.put(t, "a2")
	rows := await(t, s, "a1", "a2")
	defer a.LockDead(t)()
	_, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref}, Dead: []storeapi.Death{{Ref: rows[1].Ref, Class: "permanent"}}})
	must(t, err)
	left, held := a.Count(t, `SELECT count(*) FROM {{outbox}}`), a.Count(t, `SELECT count(held) FROM {{outbox}}`)
	if left != 1 || held != 1 || troubleOf(s, a).Problem != "" {
		t.Errorf("%d rows are left and %d held, want 1 and 1; troubles %v", left, held, s.Troubles())
	}
}

func TestSchemas_ABrokenOneHoldsNobody(t *testing.T) {
	e, a, b := twoTenants(t)
	s, role := e.open(t), identifier(a.relayRole)
	e.rest(t, s)
	for _, c := range [][2]string{
		{`REVOKE USAGE ON SCHEMA {{schema}} FROM ` + role, `GRANT USAGE ON SCHEMA {{schema}} TO ` + role},
		{`ALTER TABLE {{outbox}} RENAME attempts TO tries`, `ALTER TABLE {{outbox}} RENAME tries TO attempts`},
		{`ALTER TABLE {{outbox}} ENABLE ROW LEVEL SECURITY`, `ALTER TABLE {{outbox}} DISABLE ROW LEVEL SECURITY`},
	} {
		a.put(t, "a")
		a.Exec(t, c[0])
		b.put(t, "b")
		deliver(t, s, await(t, s, "b"))
		if trouble := troubleOf(s, a); trouble.Served || trouble.Hint == "" {
			t.Errorf("%s: %+v", c[0], trouble)
		}
		a.Exec(t, c[1])
		deliver(t, s, await(t, s, "a"))
	}
}

func TestSchemas_RowsInFlightAreSettledAfterAnotherOpen(t *testing.T) {
	e, a, _ := twoTenants(t)
	s := e.open(t)
	a.put(t, "a1")
	rows := await(t, s, "a1")
	if _, err := s.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	if settled := deliver(t, s, rows); settled.Missed != 0 {
		t.Errorf("%d rows were missed", settled.Missed)
	}
}

func TestSchemas_ComeAndGo(t *testing.T) {
	e, a, b := twoTenants(t)
	s := e.open(t)
	e.tenant(t, "c").put(t, "c")
	e.attach(t, newSetup(t, option{in: a.database})).put(t, "of a schema that does not match")
	a.put(t, "a")
	b.put(t, "b")
	flying := ask(t, s, storeapi.FetchQuery{}).Rows
	if got := payloadsOf(flying); !slices.Equal(got, []string{"a", "b", "c"}) {
		t.Fatalf("fetched %v", got)
	}
	a.Exec(t, `DROP SCHEMA {{schema}} CASCADE`)
	b.Exec(t, `DROP SCHEMA {{schema}} CASCADE`)
	e.tenant(t, "a").put(t, "new 1", "new 2") // the first has the id of a row in flight
	var rows []storeapi.Row
	eventually(t, "rows of the new one", func() bool {
		rows = ask(t, s, storeapi.FetchQuery{Skip: refsIDs(flying)}).Rows
		return len(rows) > 0
	})
	if got := payloadsOf(rows); !slices.Equal(got, []string{"new 1", "new 2"}) {
		t.Errorf("fetched %v", got)
	}
	if out := deliver(t, s, flying); out.Missed != 2 || len(s.Troubles()) > 0 {
		t.Errorf("missed %d, troubles %v", out.Missed, s.Troubles())
	}
	if n := e.hub.Count(t, `SELECT count(*) FROM {{outbox_note}} WHERE schema_name = $1`, b.names.Schema); n > 0 {
		t.Errorf("%d notes of a schema that is gone", n)
	}
}

func TestSchemas_LosingNotesLosesNoEvent(t *testing.T) {
	e, a, _ := twoTenants(t)
	c := e.unattached(t, "c")
	s := e.open(t, func(c *SchemasConfig) { c.Retention = time.Second })
	e.rest(t, s)
	c.put(t, "c")
	s.counted = time.Time{} // as after censusEvery
	deliver(t, s, await(t, s, "c"))
	if trouble := troubleOf(s, c); !trouble.Served || !strings.Contains(trouble.Problem, "not attached") {
		t.Errorf("%+v", trouble)
	}

	a.put(t, "a")
	e.hub.Exec(t, `DELETE FROM {{outbox_note}}`)
	await(t, e.open(t), "a") // at a start
	e.hub.Exec(t, `DELETE FROM {{outbox_note}}`)
	eventually(t, "found by housekeeping", func() bool {
		_, err := s.Keep(t.Context())
		return err == nil && len(ask(t, s, storeapi.FetchQuery{}).Rows) == 1
	})
}

func TestSchemas_DeadLettersOfAnIdleOneAreCounted(t *testing.T) {
	tier.Full(t)
	e, a, _ := twoTenants(t)
	s := e.open(t)
	a.put(t, "a")
	if _, err := s.Settle(t.Context(), storeapi.Settlement{Dead: []storeapi.Death{{Ref: await(t, s, "a")[0].Ref}}}); err != nil {
		t.Fatal(err)
	}
	e.rest(t, s)
	if report, err := s.Report(t.Context()); err != nil || report.DeadEvents != 1 {
		t.Errorf("%+v, %v", report, err)
	}
}

func TestSchemas_AnotherPatternStandsBy(t *testing.T) {
	tier.Full(t)
	e, _, _ := twoTenants(t)
	if _, err := e.open(t).Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "all"}}); err != nil {
		t.Fatal(err)
	}
	some := e.open(t, func(c *SchemasConfig) { c.Names.Schema = e.stem + "a*" })
	if _, err := some.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "some"}}); !errors.Is(err, errclass.ErrClaimMode) {
		t.Errorf("joined: %v", err)
	}
}

func TestSchemas_WritersOutliveTheHub(t *testing.T) {
	tier.Full(t)
	e, a, _ := twoTenants(t)
	s := e.open(t)
	for _, harm := range []string{
		`REVOKE DELETE ON {{outbox_note}} FROM ` + identifier(a.relayRole), `DROP SEQUENCE {{bell}} CASCADE`, `DROP SCHEMA {{schema}} CASCADE`,
	} {
		e.hub.Exec(t, harm)
		a.put(t, "a")
		if _, err := s.Open(t.Context()); !errclass.IsMisconfigured(err) || errclass.HintOf(err) == "" {
			t.Errorf("%s: %v", harm, err)
		}
	}
}

// Notes pile up while no relay runs, in a table that the planner knows as empty.
func TestSchemas_S24_APileOfNotesIsNotReadThrough(t *testing.T) {
	tier.Full(t)
	e, a, _ := twoTenants(t)
	s := e.open(t)
	e.hub.Exec(t, `VACUUM ANALYZE {{outbox_note}}`)
	e.hub.Exec(t, `INSERT INTO {{outbox_note}} (schema_name) SELECT $1 FROM generate_series(1, 30000)`, a.names.Schema)
	if p := s.hub.explain(t, fetchSettings, s.readNotes(notes{}, true)); p.buffers() > 50 {
		t.Errorf("%d buffers", p.buffers())
	}
	e.rest(t, s)
}

// A relay that runs for a moment each time calls Keep once.
func TestSchemas_TheFirstKeepEmptiesTheHistory(t *testing.T) {
	tier.Full(t)
	e, a, _ := twoTenants(t)
	s := e.open(t)
	a.put(t, "a")
	deliver(t, s, await(t, s, "a"))
	a.Exec(t, `UPDATE {{delivered}} SET delivered_at = now() - interval '1 year'`)
	if kept, err := e.open(t).Keep(t.Context()); err != nil || kept.Removed == 0 || len(a.Look(t).Delivered) > 0 {
		t.Errorf("%+v, %v", kept, err)
	}
}

func TestSchemas_ARightThatComesLaterStallsNobody(t *testing.T) {
	tier.Full(t)
	e, a, _ := twoTenants(t)
	a.Exec(t, `REVOKE EXECUTE ON FUNCTION pg_control_system() FROM PUBLIC`)
	s := e.open(t)
	a.Exec(t, `GRANT EXECUTE ON FUNCTION pg_control_system() TO PUBLIC`)
	a.put(t, "a")
	if got := payloadsOf(ask(t, s, storeapi.FetchQuery{}).Rows); !slices.Equal(got, []string{"a"}) {
		t.Errorf("fetched %v, troubles %v", got, s.Troubles())
	}
}

func TestSchemas_ATopicThatIsPausedForAllIsNotFetched(t *testing.T) {
	tier.Full(t)
	e, a, b := twoTenants(t)
	a.put(t, "a")
	b.Exec(t, `INSERT INTO {{outbox}} (topic, payload) VALUES ('t', 'b'), ('u', 'u')`)
	s := e.open(t)
	if got := payloadsOf(ask(t, s, storeapi.FetchQuery{Without: []string{naming.EverySchema + "t"}}).Rows); !slices.Equal(got, []string{"u"}) {
		t.Errorf("fetched %v", got)
	}
	await(t, s, "a", "b", "u")
}

func TestSchemas_ANoteThatAnotherRelayHeldIsTidiedLater(t *testing.T) {
	tier.Full(t)
	e, a, _ := twoTenants(t)
	s := e.open(t)
	e.rest(t, s)
	a.Exec(t, `DELETE FROM {{outbox}}`) // a note without an event
	other, err := a.db.BeginTx(t.Context(), nil)
	if err == nil {
		_, err = other.Exec(s.hub.db.cfg.expand(`SELECT FROM {{outbox_note}} FOR UPDATE`))
	}
	must(t, err)
	tidy := func() {
		s.tenant(a.names.Schema).tidied = time.Time{} // as after tidyEvery
		ask(t, s, storeapi.FetchQuery{})
	}
	ask(t, s, storeapi.FetchQuery{})
	tidy()
	must(t, other.Rollback())
	tidy()
	if n := e.hub.Count(t, `SELECT count(*) FROM {{outbox_note}}`); n > 0 {
		t.Errorf("%d notes", n)
	}
}

// The first relay of a protocol converts each schema when it first uses it, from any of its goroutines.
func TestSchemas_ARelayDoesNotLockItselfOutOfASchema(t *testing.T) {
	e, a, _ := twoTenants(t)
	s := e.open(t, impatient)
	must(t, s.Convert(t.Context()))
	a.put(t, "a1")
	a.Exec(t, `DELETE FROM {{outbox_release}} WHERE feature LIKE 'protocol %';
		CREATE FUNCTION {{schema}}.slow_commit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.3); RETURN NULL; END';
		CREATE TRIGGER slow_commit AFTER INSERT ON {{outbox_release}} EXECUTE FUNCTION {{schema}}.slow_commit()`)
	s.hub.db.pool.Settling(1000) // an idle store has only one connection
	var calls sync.WaitGroup
	for range 3 {
		calls.Go(func() {
			if report, err := s.Report(t.Context()); err != nil || report.PendingEvents != 1 {
				t.Errorf("%d pending, want 1: %v, %v", report.PendingEvents, err, s.Troubles())
			}
		})
	}
	calls.Wait()
}

func TestSchemas_WhatIsForgottenIsFetchedAgain(t *testing.T) {
	e, a, _ := twoTenants(t)
	s := e.open(t, impatient)
	a.put(t, "a1")
	rows := await(t, s, "a1")
	unlock := a.lockOutbox(t)
	deliver(t, s, rows)
	s.ForgetOwed()
	if s.OwesDeliveries() {
		t.Error("it still owes the delivery")
	}
	unlock()
	await(t, s, "a1")
}
