package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

// provenFloors returns q with its floors moved up.
func provenFloors(t *testing.T, store *Store, q storeapi.FetchQuery) storeapi.FetchQuery {
	t.Helper()
	eventually(t, "floors", func() bool {
		floors, high, err := store.Floors(t.Context(), storeapi.FloorQuery{Floors: q.Floors, High: q.High})
		must(t, err)
		if high == (storeapi.RowID{}) {
			return false
		}
		q.Floors, q.High = floors, high
		return true
	})
	return q
}

// administer runs a script as the owner, and then renews the grants.
func (s *setup) administer(t *testing.T, script string) {
	t.Helper()
	s.pg.Exec(t, s.admin, s.names.Expand(outbox.Postgres, script)+";"+strings.Join(Grants(s.names, Roles{Relay: s.relayRole, Writer: s.writerRole}), ";"))
}

const (
	swapOutbox = `CREATE TABLE {{schema}}.copy (LIKE {{outbox}} INCLUDING ALL);
		ALTER TABLE {{outbox}} RENAME TO replaced; ALTER TABLE {{schema}}.copy RENAME TO {{name:outbox}}`
	importRow = `INSERT INTO {{outbox}} (id, topic) OVERRIDING SYSTEM VALUE VALUES (%d, 't')`
)

func TestFloors_HideNothingAfterIDsAreReused(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, databaseOption{})
	const setBack, skipAhead = `SELECT setval('{{schema}}.outbox_id_seq', 1)`, `; INSERT INTO {{outbox}} (topic) VALUES ('t');
		SELECT setval(pg_get_serial_sequence('{{outbox}}', 'id'), 5000)`
	for name, script := range map[string]string{
		"truncate":                  `TRUNCATE {{outbox}} RESTART IDENTITY` + skipAhead,
		"restart":                   `ALTER TABLE {{outbox}} ALTER id RESTART` + skipAhead,
		"swap":                      swapOutbox + skipAhead,
		"reload":                    `TRUNCATE {{outbox}};` + fmt.Sprintf(importRow, 7),
		"setval":                    setBack,
		"setval and many events":    setBack + `; INSERT INTO {{outbox}} (topic) SELECT 't' FROM generate_series(1, 1100)`,
		"import just below a floor": fmt.Sprintf(importRow, 990),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSetup(t, option{in: d})
			fetching, proving := s.open(t), s.open(t)
			s.insert(t, 1000)
			s.Exec(t, `DELETE FROM {{outbox}}`)
			q := provenFloors(t, fetching, storeapi.FetchQuery{Rows: 2000})
			provenFloors(t, proving, q)
			reporting := s.open(t)
			_, err := reporting.Fetch(t.Context(), provenFloors(t, reporting, q))
			must(t, err)
			s.administer(t, script)
			s.put(t, "later")
			if r, err := reporting.Report(t.Context()); err != nil || int(r.PendingEvents) != s.Count(t, `SELECT count(*) FROM {{outbox}}`) {
				t.Errorf("report: %d events, %v", r.PendingEvents, err)
			}
			check := func(what string, store *Store, q storeapi.FetchQuery) {
				f, err := store.Fetch(t.Context(), q)
				if want := s.Count(t, `SELECT count(*) FROM {{outbox}}`); err != nil || len(f.Rows) != want {
					t.Errorf("%s: %d rows of %d, %v", what, len(f.Rows), want, err)
				}
			}
			check("old floors", fetching, q)
			check("floors moved up before any fetch", proving, provenFloors(t, proving, q))
			check("old floors after a new proof", proving, q)
		})
	}
}

func TestFloors_StayBelowAnImportedID(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.insert(t, 3)
	s.Exec(t, fmt.Sprintf(importRow, 1_000_000))
	if _, high, err := store.Floors(t.Context(), storeapi.FloorQuery{}); err != nil || high.Int() != 3 {
		t.Errorf("proven up to %v, want 3: %v", high, err)
	}
}

func TestFloors_AreUsedUntilTheCacheIsRaised(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.put(t, "a", "b")
	q := provenFloors(t, store, storeapi.FetchQuery{Rows: 10})
	q.Floors["t"] = storeapi.IntID(2) // too high, so that the result shows whether it was used
	for _, want := range []int{1, 2} {
		if f, err := store.Fetch(t.Context(), q); err != nil || len(f.Rows) != want {
			t.Errorf("%d rows, want %d: %v", len(f.Rows), want, err)
		}
		s.Exec(t, `ALTER TABLE {{outbox}} ALTER id SET CACHE 20`)
	}
}

func TestFloors_CostIsLinearInTopics(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const topics = 1000
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, `INSERT INTO {{outbox}} (topic) SELECT 't' || i FROM generate_series(1, $1::int) i`, topics)
	q := provenFloors(t, store, provenFloors(t, store, storeapi.FetchQuery{Rows: 100}))
	if len(q.Floors) != topics || q.Floors["t700"] != storeapi.IntID(700) {
		t.Fatalf("%d floors, that of t700 is %v", len(q.Floors), q.Floors["t700"])
	}
	floors := statement{sql: store.db.sql.floors, params: floorParams(storeapi.FloorQuery{Floors: q.Floors, High: q.High}, topics)}
	for _, p := range []plan{store.explain(t, fetchSettings, floors), store.explainFetch(t, q)} {
		p.walk(func(n plan) {
			if rows := (n.Rows + n.Removed) * n.Loops; rows > 3*topics {
				t.Errorf("%s reads %.0f rows for %d topics", n.NodeType, rows, topics)
			}
		})
	}
}

func TestFetch_SaysHowLongTheServerTook(t *testing.T) {
	t.Parallel()
	store := newSetup(t, option{}).open(t)
	for _, q := range []storeapi.FetchQuery{{}, {Peek: true}, {Arm: time.Second}} {
		began := time.Now()
		if f, err := store.Fetch(t.Context(), q); err != nil || f.Took <= 0 || f.Took >= time.Since(began) {
			t.Errorf("took %v of a call of %v: %v", f.Took, time.Since(began), err)
		}
	}
}

// The server fills the status row's columns before it searches for due keys.
func TestFetch_TookIncludesTheSearchForDueKeys(t *testing.T) {
	t.Parallel()
	reader := fetchReader{out: storeapi.Fetched{Took: time.Millisecond}, status: &fetchStatusRow{Primary: true, Took: 30000}}
	must(t, reader.finish(nil))
	if reader.out.Took != 30*time.Millisecond {
		t.Errorf("took %v, want 30ms", reader.out.Took)
	}
	if status := fetchStatus(fetchParts{}); strings.Index(status, "'took'") < strings.Index(status, "'next'") {
		t.Error("the statement reads the clock before its searches have ended")
	}
}

func aboutSequence(findings []driver.Finding) []driver.Finding {
	return slices.DeleteFunc(findings, func(f driver.Finding) bool { return !strings.Contains(f.Problem, "outbox_id_seq") })
}

func TestSequence_IsNamedUntilTheHintIsFollowed(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	findings := func() []driver.Finding {
		kept, err := store.Keep(t.Context())
		must(t, err)
		server, err := s.store(t).Open(t.Context())
		must(t, err)
		return aboutSequence(append(kept.Findings, server.Findings...))
	}
	for _, c := range []struct{ script, problem string }{
		{fmt.Sprintf(importRow, 1), "is behind"},
		{fmt.Sprintf(importRow, 5000), "is behind"},
		{`ALTER TABLE {{outbox}} ALTER id RESTART WITH 5001 SET CACHE 20`, "CACHE 20"},
	} {
		s.Exec(t, c.script)
		got := findings()
		if len(got) != 2 || got[0] != got[1] || !strings.Contains(got[0].Problem, c.problem) {
			t.Fatalf("after %s: %v", c.script, got)
		}
		s.Exec(t, got[0].Hint)
		if left := findings(); len(left) > 0 {
			t.Errorf("after %s: %v", got[0].Hint, left)
		}
	}
}

func TestSequence_AMissingGrantIsNamedOnceFloorsAreWanted(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	s.Exec(t, `REVOKE ALL ON SEQUENCE {{schema}}.outbox_id_seq FROM `+identifier(s.relayRole))
	store := s.open(t)
	s.insert(t, 3)
	for want := range 2 {
		if kept, err := store.Keep(t.Context()); err != nil || len(aboutSequence(kept.Findings)) != want {
			t.Errorf("want %d findings: %v, %v", want, kept.Findings, err)
		}
		if _, high, err := store.Floors(t.Context(), storeapi.FloorQuery{}); err != nil || high != (storeapi.RowID{}) {
			t.Errorf("proven up to %v, %v", high, err)
		}
	}
}

func TestSchemas_NoticeReusedIDsAndASequenceThatIsBehind(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	e := newEstate(t, newDatabase(t, databaseOption{}))
	a := e.tenant(t, "a")
	s := e.open(t, func(c *SchemasConfig) { c.DeadRetention = time.Microsecond }) // housekeeping is always due
	a.put(t, "old")
	old := await(t, s, "old")[0]
	a.Exec(t, `TRUNCATE {{outbox}} RESTART IDENTITY`)
	a.put(t, "new")
	ids := []storeapi.RowID{old.ID}
	if got := ask(t, s, storeapi.FetchQuery{Skip: ids, Probe: ids}).Probed[old.ID]; got.ID != old.ID || got.EventID == old.EventID {
		t.Errorf("probed %v in the place of %v", got, old.Ref)
	}
	a.Exec(t, fmt.Sprintf(importRow, 5000))
	for _, want := range []bool{true, false} {
		_, err := s.Keep(t.Context())
		if got := troubleOf(s, a); err != nil || strings.Contains(got.Problem, "is behind") != want {
			t.Errorf("behind %t: %v, %v", want, got, err)
		}
		a.Exec(t, `DELETE FROM {{outbox}}`)
	}
}

func TestListen_FollowsATableThatIsSwappedIn(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	store.db.cfg.StatementTimeout = 3 * time.Second // a listener checks after a third of it
	s.administer(t, swapOutbox)
	ctx, cancel := context.WithTimeout(t.Context(), storetest.Patience)
	defer cancel()
	swappedIn := uint32(s.Count(t, `SELECT '{{outbox}}'::regclass::oid::bigint`))
	for store.db.opened.Load().table != swappedIn {
		if err := store.Listen(ctx, func() {}); ctx.Err() != nil {
			t.Fatalf("still listening for the old table: %v", err)
		}
	}
}

// The first row was written before its table was published, so the log does not have it.
func tailNoticesASwap(t *testing.T, s *setup) {
	x := whole(t, s.open(t))
	s.administer(t, swapOutbox+`; INSERT INTO {{outbox}} (topic, key) VALUES ('t', 'k');
		ALTER PUBLICATION `+identifier(s.names.Publication("").Name)+` SET TABLE {{outbox}}`)
	s.put(t, "second")
	x.rung(t, 1)
	if r := x.next(t); !r.Gap || len(r.Rows) > 0 {
		t.Errorf("gap %t, %d rows", r.Gap, len(r.Rows))
	}
}
