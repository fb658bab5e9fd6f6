package adopted

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/postgres/pgcatalog"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/horizon"
)

// flooredKind is a way to mark the rows of a table that can have floors.
type flooredKind struct {
	unsent string // the predicate of its index
	send   string // ends the rows that a following condition selects
	change func(*Config)
}

var flooredKinds = map[string]flooredKind{
	"time":   {"sent_at IS NULL", "UPDATE %s SET sent_at = now()", func(*Config) {}},
	"delete": {"true", "DELETE FROM %s", func(c *Config) { c.Mapping.Sent = Sent{As: SentDelete} }},
	"flag":   {"done = 0", "UPDATE %s SET done = 1", func(c *Config) { c.Mapping.Sent = Sent{Column: "done", As: SentFlag} }},
	"where":  {"sent_at IS NULL AND wanted", "UPDATE %s SET sent_at = now()", func(c *Config) { c.Where = "wanted" }},
	"status": {"status = 'new'", "UPDATE %s SET status = 'sent'", func(c *Config) {
		c.Mapping.Sent = Sent{}
		c.Mapping.Status = Status{Column: "status", Pending: []string{"new"}, Sent: "sent", Dead: "dead", Processing: []string{"busy"}, Ignore: []string{"draft"}}
	}},
	"order_by": {"sent_at IS NULL", "UPDATE %s SET sent_at = now()", func(c *Config) { c.Mapping.ID, c.Mapping.OrderBy = "code", "id" }},
	"partitions": {"sent_at IS NULL", "UPDATE %s SET sent_at = now()", func(c *Config) {
		c.Mapping.ID, c.Mapping.IDOf, c.Mapping.OrderBy = "", []string{"id", "key"}, "id"
	}},
}

// withPartitions replaces the table with a partitioned one.
const withPartitions = `ALTER TABLE %s RENAME TO model;
	CREATE TABLE %s (LIKE case_0.model INCLUDING DEFAULTS, PRIMARY KEY (id, key)) PARTITION BY LIST (key);
	ALTER SEQUENCE %q OWNED BY %s.id; CREATE INDEX ON %s (id) WHERE sent_at IS NULL; GRANT ALL ON %s TO PUBLIC;
	CREATE TABLE case_0.part PARTITION OF %s FOR VALUES IN ('k'); CREATE TABLE case_0.rest PARTITION OF %s DEFAULT;`

// flooredTable is a table with a store, and the query that a relay would fetch with.
type flooredTable struct {
	flooredKind
	t    *testing.T
	d    *database
	s    *Store
	q    storeapi.FetchQuery
	seen *selects
}

// selects records the queries that read the table.
type selects struct{ recorder }

func (s *selects) TraceQueryStart(ctx context.Context, _ *pgx.Conn, q pgx.TraceQueryStartData) context.Context {
	if strings.HasPrefix(q.SQL, "SELECT") && strings.Contains(q.SQL, `."events" t`) {
		s.queries = append(s.queries, q)
	}
	return ctx
}

// newFlooredTable runs a script on the table before it opens the store.
func newFlooredTable(t *testing.T, kind, script string, change ...func(*Config)) *flooredTable {
	t.Helper()
	d := migratedPostgres(t)
	f := &flooredTable{flooredKind: flooredKinds[kind], t: t, d: d, seen: &selects{}}
	d.connect = func(t testing.TB) *sql.DB {
		return openPostgres(t, d.url, func(c *pgx.ConnConfig) { c.Tracer = f.seen })
	}
	d.create(t, "events", `CREATE TABLE %s (id bigserial PRIMARY KEY, code uuid NOT NULL UNIQUE DEFAULT gen_random_uuid(), topic text DEFAULT 't',
			key text DEFAULT 'k', payload text DEFAULT '', at timestamptz NOT NULL DEFAULT now(), due timestamptz, sent_at timestamptz,
			done int NOT NULL DEFAULT 0, status text DEFAULT 'new', wanted bool DEFAULT true) WITH (autovacuum_enabled = off);
		CREATE INDEX ON %s (id) WHERE `+f.unsent, "SELECT, UPDATE, DELETE")
	d.exec(t, pgcatalog.GrantSequence(d.table("events"), "id", d.quote(d.role)))
	if kind == "partitions" {
		f.exec(withPartitions)
	}
	f.exec("SELECT 1; " + script)
	c := pruned("events", "")
	c.Floors = true
	c.Mapping.Topic, c.Mapping.Key, c.Mapping.AvailableAt = "topic", "key", "due"
	for _, apply := range append(change, f.change) {
		apply(&c)
	}
	f.s = d.open(t, c)
	return f
}

// expand fills in the table for %s, and its sequence for %q.
func (f *flooredTable) expand(script string) string {
	return strings.NewReplacer("%s", f.d.table("events"), "%q", f.d.table("events_id_seq")).Replace(script)
}

func (f *flooredTable) exec(script string) {
	f.t.Helper()
	f.d.exec(f.t, f.expand(script))
}

func (f *flooredTable) write(payload string) {
	f.t.Helper()
	f.exec("INSERT INTO %s (payload) VALUES ('" + payload + "')")
}

// deliver writes n rows and ends them.
func (f *flooredTable) deliver(n int) {
	f.t.Helper()
	f.exec("INSERT INTO %s (payload) SELECT 'filler' FROM generate_series(1, " + strconv.Itoa(n) + ")")
	f.exec(f.send + " WHERE payload = 'filler' AND " + f.unsent)
}

// raise moves the floor as far as it goes.
func (f *flooredTable) raise() {
	f.t.Helper()
	f.q = storetest.RaiseFloors(f.t, f.s, f.q, storeapi.IntID(int64(f.d.count(f.t, f.expand("SELECT last_value FROM %q")))))
}

// ask asks for floors once.
func (f *flooredTable) ask(q storeapi.FloorQuery) storeapi.RowID {
	f.t.Helper()
	floors, high, err := f.s.Floors(f.t.Context(), q)
	must(f.t, err)
	if high != (storeapi.RowID{}) {
		f.q.Floors, f.q.High = floors, high
	}
	return high
}

// pass moves the floor beyond the reach of the edge.
func (f *flooredTable) pass() {
	f.t.Helper()
	f.deliver(2 * horizon.EdgeIDs)
	f.raise()
}

func (f *flooredTable) expect(want ...string) []storeapi.Row {
	f.t.Helper()
	rows := fetch(f.t, f.s, f.q).Rows
	if got := payloads(rows); !slices.Equal(got, want) {
		f.t.Fatalf("fetched %d rows %.100s, want %d rows %.100s", len(got), fmt.Sprint(got), len(want), fmt.Sprint(want))
	}
	return rows
}

// cost repeats the queries of a call, and counts the rows and index entries that they read.
func (f *flooredTable) cost(call func()) int {
	f.t.Helper()
	f.seen.queries = nil
	call()
	tx, err := f.d.BeginTx(f.t.Context(), nil)
	must(f.t, err)
	defer tx.Rollback()
	before := entriesRead(f.t, tx, f.d.names.Schema)
	for _, q := range f.seen.queries {
		args := slices.DeleteFunc(q.Args, func(arg any) bool { _, option := arg.(pgx.QueryResultFormatsByOID); return option })
		_, err := tx.ExecContext(f.t.Context(), q.SQL, args...)
		must(f.t, err)
	}
	return entriesRead(f.t, tx, f.d.names.Schema) - before
}

// variation runs a parallel subtest. Only the full tier runs all of them.
func variation(t *testing.T, name string, always bool, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) {
		if !always {
			tier.Full(t)
		}
		t.Parallel()
		test(t)
	})
}

func TestS22_ReadsWithAFloorPassNoDeadRows(t *testing.T) {
	t.Parallel()
	const dead, few = 6000, 6 * horizon.EdgeIDs
	for kind := range flooredKinds {
		variation(t, kind, kind == "time", func(t *testing.T) {
			f := newFlooredTable(t, kind, "")
			f.deliver(2000)
			f.exec("ANALYZE %s")
			old, err := f.d.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
			must(t, err)
			defer old.Rollback()
			_, err = old.ExecContext(t.Context(), "SELECT 1")
			must(t, err)
			f.exec("INSERT INTO %s (key, due) VALUES ('scheduled', now() + interval '1 day')")
			f.deliver(dead)
			f.write("a")
			f.write("b")
			rows := f.expect("a", "b")
			if n := f.cost(func() { f.expect("a", "b") }); n < dead {
				t.Fatalf("read only %d entries without a floor", n)
			}

			f.raise()
			cheap := func(name string, call func()) {
				if n := f.cost(call); n == 0 || n > few {
					t.Errorf("%s read %d rows and index entries beside %d dead ones", name, n, dead)
				}
			}
			cheap("a fetch", func() { f.expect("a", "b") })
			cheap("a report", func() {
				if r, err := f.s.Report(t.Context()); err != nil || r.PendingEvents != 2 || r.ScheduledEvents != 1 {
					t.Errorf("%+v, %v", r, err)
				}
			})
			_, err = f.s.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldRetry}}})
			must(t, err)
			cheap("a retry", func() {
				if reads, err := f.s.ReadKeys(t.Context(), []storeapi.Key{rows[0].Key}, 10); err != nil || len(reads[0].Rows) != 1 {
					t.Errorf("%+v, %v", reads, err)
				}
			})
			cheap("the next floor", func() { f.ask(storeapi.FloorQuery{Floors: f.q.Floors, High: f.q.High}) })
		})
	}
}

func TestAFloorWaitsForALateCommit(t *testing.T) {
	t.Parallel()
	for name, steps := range map[string][2]string{
		"partitions": {"INSERT INTO case_0.part (payload) VALUES ('late')", "SELECT 1"},
		"inserted":   {"INSERT INTO %s (payload) VALUES ('late')", "SELECT 1"},
		"only drawn": {"SELECT nextval('%q')", "INSERT INTO %s (id, payload) VALUES (currval('%q'), 'late')"},
	} {
		variation(t, name, name == "inserted", func(t *testing.T) {
			kind := "time"
			if name == "partitions" {
				kind = name
			}
			f := newFlooredTable(t, kind, "")
			f.pass()
			late, err := f.d.BeginTx(t.Context(), nil)
			must(t, err)
			_, err = late.ExecContext(t.Context(), f.expand(steps[0]))
			must(t, err)
			f.deliver(2 * horizon.EdgeIDs)
			for range 3 {
				if f.ask(storeapi.FloorQuery{}) == (storeapi.RowID{}) {
					t.Fatal("an open writer has revoked the floor")
				}
			}
			_, err = late.ExecContext(t.Context(), f.expand(steps[1]))
			must(t, err)
			must(t, late.Commit())
			f.write("next")
			f.expect("late", "next")
			f.pass()
			f.expect("late", "next")
		})
	}
}

func TestAFloorHidesNoRowThatBecomesEligible(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		kind, column, value string
		leftOut             int64
	}{
		"scheduled":      {"time", "due", "now() + interval '1 day'", 0},
		"invalid":        {"delete", "topic", "''", 1},
		"outside where":  {"where", "wanted", "false", 0},
		"own flag":       {"flag", "done", "2", 0},
		"ignored":        {"status", "status", "'draft'", 0},
		"processing":     {"status", "status", "'busy'", 1},
		"unknown status": {"status", "status", "NULL", 1},
	} {
		variation(t, name, name == "scheduled" || name == "processing", func(t *testing.T) {
			f := newFlooredTable(t, c.kind, "INSERT INTO %s (payload, "+c.column+") VALUES ('first', "+c.value+")")
			f.pass()
			f.pass()
			f.ask(storeapi.FloorQuery{})
			f.expect()
			if r, err := f.s.Report(t.Context()); err != nil || r.LeftOutEvents != c.leftOut {
				t.Errorf("%+v, %v", r, err)
			}
			f.exec("UPDATE %s SET " + c.column + " = DEFAULT WHERE payload = 'first'")
			f.write("second")
			f.expect("first", "second")
		})
	}
}

func TestAHeldRowBelowTheFloorKeepsItsPlace(t *testing.T) {
	t.Parallel()
	f := newFlooredTable(t, "time", "INSERT INTO %s (payload) VALUES ('first')")
	rows := f.expect("first")
	_, err := f.s.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldBlocked}}})
	must(t, err)
	f.pass()
	f.write("second")
	f.expect()
	f.exec("DELETE FROM " + f.d.table("postrider_hold"))
	f.expect("first", "second")
}

func TestAFloorStopsAtTooManyStragglers(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const n = 10 * maxStragglers
	f := newFlooredTable(t, "time", fmt.Sprintf(`INSERT INTO %%s (payload, due, sent_at)
		SELECT n, now() + interval '1 day', CASE WHEN n %% 3 <> 0 THEN now() END FROM generate_series(1, %d) n`, 3*n))
	f.pass()
	warned := func() bool {
		f.ask(storeapi.FloorQuery{})
		f.expect()
		kept, err := f.s.Keep(t.Context())
		must(t, err)
		return slices.ContainsFunc(kept.Findings, func(f driver.Finding) bool { return strings.Contains(f.Problem, "does not rise") })
	}
	if !warned() {
		t.Error("no finding says that the floor has stopped")
	}
	f.exec("UPDATE %s SET due = NULL WHERE sent_at IS NULL")
	f.q.Rows = 300
	for done := 0; done < n; done += f.q.Rows {
		if got := len(f.s.session.Load().floors.current().stragglers); got > maxStragglers {
			t.Fatalf("%d stragglers", got)
		}
		var want []string
		for i := done; i < min(done+f.q.Rows, n); i++ {
			want = append(want, strconv.Itoa(3*i+3))
		}
		_, err := f.s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(f.expect(want...))})
		must(t, err)
		f.raise()
	}
	if last := f.s.session.Load().floors.current(); last.split() || last.from != last.horizon.ID+1 {
		t.Errorf("the floor stays at %+v", last)
	}
	if warned() {
		t.Error("the finding stays after the floor has risen")
	}
}

func TestAStuckFloorDoesNotWalkTheHistoryAgain(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const history = 20_000
	f := newFlooredTable(t, "status", fmt.Sprintf(`INSERT INTO %%s (status) SELECT 'draft' FROM generate_series(1, %d);
		INSERT INTO %%s (status) SELECT 'sent' FROM generate_series(1, %d); ANALYZE %%s`, 10*maxStragglers, history))
	f.pass()
	f.ask(storeapi.FloorQuery{})
	if n := f.cost(func() { f.ask(storeapi.FloorQuery{}) }); n > history/4 {
		t.Errorf("read %d rows and index entries", n)
	}
	f.exec("UPDATE %s SET status = 'sent'")
	for range 2 {
		f.ask(storeapi.FloorQuery{})
	}
	if last := f.s.session.Load().floors.current(); last.from != last.horizon.ID+1 {
		t.Errorf("the floor stays at %+v", last)
	}
}

func TestASearchForAFloorThatTimesOutIsNoFailure(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newFlooredTable(t, "time", "")
	f.deliver(10)
	floors := f.s.session.Load().floors
	floors.open = "case_0.times_out()"
	f.exec(`CREATE FUNCTION case_0.times_out() RETURNS bool LANGUAGE plpgsql AS 'BEGIN RAISE query_canceled; END';
		GRANT EXECUTE ON FUNCTION case_0.times_out TO PUBLIC`)
	if high := f.ask(storeapi.FloorQuery{}); high != (storeapi.RowID{}) || floors.restUntil.IsZero() {
		t.Errorf("proven up to %v, and the next search is at %v", high, floors.restUntil)
	}
}

func TestAFloorWalksALongHistoryInSteps(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newFlooredTable(t, "status", fmt.Sprintf(`INSERT INTO %%s (status) SELECT 'sent' FROM generate_series(1, %d);
		INSERT INTO %%s (payload, status) VALUES ('first', 'draft'); ANALYZE %%s`, walkRows+1000))
	f.pass()
	if from := f.s.session.Load().floors.current().from; from != walkRows+1 {
		t.Errorf("the first step ends at %d", from)
	}
	if n := f.cost(func() { f.ask(storeapi.FloorQuery{}) }); n > walkRows/10 {
		t.Errorf("read %d rows and index entries in the second step", n)
	}
	f.exec("UPDATE %s SET status = 'new' WHERE payload = 'first'")
	f.write("second")
	f.expect("first", "second")
}

func TestFloorsFromScratchFindAnOldRow(t *testing.T) {
	t.Parallel()
	for kind, script := range map[string]string{
		"time":   "UPDATE %s SET sent_at = NULL, payload = 'old' WHERE id = 1",
		"status": "UPDATE %s SET status = 'new', payload = 'old' WHERE id = 1",
		"delete": "INSERT INTO %s (id, payload) VALUES (1, 'old')",
	} {
		variation(t, kind, kind == "status", func(t *testing.T) {
			f := newFlooredTable(t, kind, "")
			f.pass()
			f.exec(script)
			f.ask(storeapi.FloorQuery{})
			f.expect("old")
			f.pass()
			f.expect("old")
		})
	}
}

func TestAResetOfIDsRevokesTheFloor(t *testing.T) {
	t.Parallel()
	const beyond = 3 * horizon.EdgeIDs
	for name, c := range map[string]struct {
		script string
		rows   int
	}{
		"sequence set back":           {"DELETE FROM %s; SELECT setval('%q', 1)", 2},
		"sequence set back, and past": {"DELETE FROM %s; SELECT setval('%q', 1)", beyond},
		"truncated":                   {"TRUNCATE %s RESTART IDENTITY", beyond},
		"restored":                    {"TRUNCATE %s; ALTER TABLE %s ALTER id SET DEFAULT nextval('%q') - 512", 2},
		"swapped":                     {"CREATE TABLE copy (LIKE %s INCLUDING ALL); ALTER TABLE %s RENAME TO retired; ALTER TABLE copy RENAME TO events; ALTER TABLE events SET SCHEMA case_0; GRANT ALL ON %s TO PUBLIC; SELECT setval('%q', 1)", beyond},
	} {
		variation(t, name, strings.HasPrefix(name, "sequence"), func(t *testing.T) {
			f := newFlooredTable(t, "time", "")
			f.pass()
			f.expect()
			f.exec(c.script)
			f.exec(fmt.Sprintf("INSERT INTO %%s (payload) SELECT generate_series(1, %d)", c.rows))
			if r, err := f.s.Report(t.Context()); err != nil || r.PendingEvents != int64(c.rows) {
				t.Errorf("%+v, %v", r, err)
			}
			f.q.Rows = 2
			f.expect("1", "2")
			f.ask(storeapi.FloorQuery{Floors: f.q.Floors, High: f.q.High})
			f.expect("1", "2")
		})
	}
}

func TestAChangeOfPartitionsRevokesTheFloor(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newFlooredTable(t, "partitions", "")
	f.pass()
	f.exec("TRUNCATE case_0.rest; INSERT INTO case_0.rest (id, key, payload) VALUES (2, 'other', 'restored')")
	f.expect("restored")
	f.raise()
	f.exec(`CREATE TABLE more (LIKE %s INCLUDING DEFAULTS); INSERT INTO more (id, key, payload) VALUES (1, 'more', 'attached');
		ALTER TABLE %s ATTACH PARTITION more FOR VALUES IN ('more')`)
	f.expect("attached", "restored")
}

func TestNoFloorsWithoutAProof(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		script string
		change func(*Mapping)
	}{
		"no privilege":     {script: "DROP TABLE %s; CREATE TABLE %s (id serial PRIMARY KEY, topic text DEFAULT 't', key text, payload text, due date, sent_at timestamptz); GRANT ALL ON %s TO PUBLIC"},
		"cache":            {script: "ALTER SEQUENCE %q CACHE 10"},
		"pooled ids":       {script: "ALTER SEQUENCE %q INCREMENT 50"},
		"another sequence": {script: "SELECT setval('%q', 1000); CREATE SEQUENCE other; ALTER TABLE %s ALTER id SET DEFAULT nextval('other')"},
		"child table":      {script: "CREATE TABLE child () INHERITS (%s)"},
		"ordered by time":  {change: func(m *Mapping) { m.CreatedAt, m.Order = "at", OrderCreated }},
		"random ids":       {change: func(m *Mapping) { m.ID = "code" }},
		"read-only":        {change: func(m *Mapping) { m.Sent, m.Start = Sent{As: SentCursor}, Start{From: StartBeginning} }},
	} {
		variation(t, name, name == "no privilege", func(t *testing.T) {
			f := newFlooredTable(t, "time", c.script, func(config *Config) {
				if c.change != nil {
					c.change(&config.Mapping)
				}
			})
			f.write("a")
			for range 3 {
				if high := f.ask(storeapi.FloorQuery{}); high != (storeapi.RowID{}) {
					t.Fatalf("proven up to %v", high)
				}
			}
			f.expect("a")
			if !f.warns() {
				t.Error("no finding")
			}
		})
	}
}

// warns reports whether Open says that the table can have no floor.
func (f *flooredTable) warns() bool {
	f.t.Helper()
	server, err := f.s.Open(f.t.Context())
	must(f.t, err)
	return slices.ContainsFunc(server.Findings, func(found driver.Finding) bool { return strings.Contains(found.Problem, "no floor") })
}

func TestAnImportKeepsItsOrderUnlessFloorsAreAllowed(t *testing.T) {
	t.Parallel()
	f := newFlooredTable(t, "delete", "", func(c *Config) { c.Floors = false })
	f.deliver(2 * horizon.EdgeIDs)
	for range 3 {
		f.ask(storeapi.FloorQuery{})
	}
	f.exec("INSERT INTO %s (id, payload) VALUES (1, 'imported')")
	f.write("next")
	if f.expect("imported", "next"); f.warns() {
		t.Error("a finding about floors that nobody asked for")
	}
}

func TestATableThatCanHaveAFloorHasNoFinding(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newFlooredTable(t, "time", "")
	whileEmpty := f.warns()
	if f.write("a"); whileEmpty || f.warns() {
		t.Errorf("a finding (for the empty table: %t)", whileEmpty)
	}
}

func TestReplayedRowsKeepTheirOrderAcrossAFloor(t *testing.T) {
	t.Parallel()
	f := newFlooredTable(t, "time", "INSERT INTO %s (payload, sent_at) VALUES ('first', now())")
	f.pass()
	f.exec(`INSERT INTO %s (payload, sent_at) VALUES ('second', now()); UPDATE %s SET sent_at = NULL WHERE payload <> 'filler';
		INSERT INTO case_0.postrider_hold SELECT 'case_0.events', id, '', topic, key, 0, id FROM %s WHERE sent_at IS NULL;
		UPDATE case_0.postrider_hold SET generation = 7`)
	f.expect("first", "second")
}

func TestAReplayAboveAFloorLeavesRoomForOtherTopics(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	f := newFlooredTable(t, "time", "")
	f.pass()
	f.exec(`INSERT INTO %s (payload) SELECT 'replayed' FROM generate_series(1, 100);
		INSERT INTO case_0.postrider_hold SELECT 'case_0.events', id, '', topic, key, 0, id FROM %s WHERE sent_at IS NULL;
		UPDATE case_0.postrider_hold SET generation = 7; INSERT INTO %s (topic, payload) VALUES ('other', 'live')`)
	f.q.Rows = 2
	fetch(t, f.s, f.q)
	f.s.fetches.fairness.next = time.Time{}
	f.expect("replayed", "live")
}
