package adopted

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/adopted/internal/cursor"
)

func (d *database) numbers(n int) string {
	return fmt.Sprintf(map[outbox.Dialect]string{
		outbox.Postgres: "generate_series(1, %d) n", outbox.MySQL: "(SELECT seq AS n FROM seq_1_to_%d) s",
		outbox.SQLite: "(WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < %d) SELECT n FROM s) s",
	}[d.dialect], n)
}

// openTx begins a transaction of the application's and runs a statement in it.
func (d *database) openTx(t *testing.T, statement string) *sql.Tx {
	t.Helper()
	tx, err := d.BeginTx(t.Context(), nil)
	must(t, err)
	t.Cleanup(func() { tx.Rollback() })
	inTx(t, tx, statement)
	return tx
}

func inTx(t *testing.T, tx *sql.Tx, statement string) {
	t.Helper()
	if _, err := tx.ExecContext(t.Context(), statement); err != nil {
		t.Fatal(err)
	}
}

func commit(t *testing.T, tx *sql.Tx) {
	t.Helper()
	must(t, tx.Commit())
}

func TestCursor_TheStartWaitsForATransactionFarBehindIt(t *testing.T) {
	t.Parallel()
	for _, d := range []*database{migratedPostgres(t), newMariaDB(t)} {
		s := d.open(t, logTable(t, d, Start{From: StartNow}))
		tx := d.openTx(t, "INSERT INTO "+d.table("events")+" (id, payload) VALUES (0, 'open')")
		d.exec(t, "INSERT INTO "+d.table("events")+" (id, payload) SELECT n, n FROM "+d.numbers(cursor.KeptEntries+10))
		_, err := s.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "first"}, Claim: spec.ClaimLanes})
		if err == nil || errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), "open transaction") || progressOf(t, d, "count(*)") != 0 {
			t.Errorf("%s: started before the transaction had ended: %v", d.dialect, err)
		}
		commit(t, tx)
		join(t, s)
		d.fill(t, "id, payload", "20000, 'new'")
		expect(t, "sent", payloads(deliver(t, s)), "[new]")
	}
}

// The time of a row is that of its transaction's beginning, long before the INSERT.
func TestCursor_TheWatermarkWaitsForATransactionThatHasOnlyBegun(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	c := logTable(t, d, Start{From: StartBeginning})
	c.Mapping.CreatedAt, c.Mapping.Order = "at", OrderCreated
	s := d.open(t, c)
	tx := d.openTx(t, "SELECT 1")
	d.fill(t, "id, payload, at", "1, 'other', now()")
	deliver(t, s)
	housekeep(t, d, s)
	inTx(t, tx, "INSERT INTO "+d.table("events")+" (id, payload, at) VALUES (2, 'first', now())")
	commit(t, tx)
	d.fill(t, "id, payload, at", "3, 'second', now()")
	expect(t, "sent", payloads(deliver(t, s)), "[first second]")
}

func TestCursor_AWriterThatHoldsTheWatermarkIsReported(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	s := d.open(t, logTable(t, d, Start{From: StartBeginning}))
	d.openTx(t, "INSERT INTO "+d.table("events")+" (id) VALUES (1)")
	d.fill(t, "id", "2")
	expect(t, "at first", housekeep(t, d, s), "[]")
	d.exec(t, "UPDATE "+d.table("postrider_progress")+" SET seen_at = 0")
	if kept, err := s.Keep(t.Context()); err != nil || !strings.Contains(fmt.Sprint(kept.Findings), "open transaction") {
		t.Errorf("%+v, %v", kept, err)
	}
}

func TestCursor_ARowWithoutAPositionIsLeftOut(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d *database) {
		d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload text, at `+d.timeType()+` NOT NULL)`, "SELECT")
		odd := map[outbox.Dialect]string{outbox.Postgres: "infinity", outbox.MySQL: "0000-00-00", outbox.SQLite: "soon"}[d.dialect]
		d.fill(t, "id, payload, at", "1, 'odd', '"+odd+"'", "2, 'usual', '2020-01-01 00:00:00'")
		s := d.open(t, Config{Table: "events", Mapping: Mapping{
			ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "at", Order: OrderCreated, Sent: Sent{As: SentCursor}, Start: Start{From: StartBeginning},
		}})
		expect(t, "sent", payloads(deliver(t, s)), "[usual]")
		housekeep(t, d, s)
		expect(t, "sent again, left out", fmt.Sprint(len(deliver(t, s)), report(t, s).LeftOutEvents), "0 1")
	})
}

func TestCursor_SQLiteKeepsAnythingInAnInteger(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload TEXT, at INTEGER)`, "")
	d.fill(t, "payload, at", "'a', 1700000000.25", "'b', 1700000000.75")
	c := Config{Table: "events", Mapping: Mapping{
		ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "at", Order: OrderCreated, Sent: Sent{As: SentCursor}, Start: Start{From: StartBeginning},
	}}
	s := d.open(t, c)
	settle(t, s, storeapi.Settlement{Delivered: refs(fetch(t, s, storeapi.FetchQuery{Rows: 1}).Rows)})
	housekeep(t, d, s)
	expect(t, "the other fraction of the second", payloads(deliver(t, s)), "[b]")

	d.exec(t, "DELETE FROM postrider_progress")
	c.Mapping.CreatedAt, c.Mapping.Order = "", ""
	if server, err := d.store(t, c).Open(t.Context()); err != nil || !strings.Contains(fmt.Sprint(server.Findings), "gives the ids of deleted rows") {
		t.Errorf("ids that can come back: %+v, %v", server.Findings, err)
	}
}

// All rows of an import have one time, and get their entries at once.
func TestCursor_AFetchReadsTheHeadOfAnImportOnly(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	looks := d.table("looks")
	d.create(t, "events", `CREATE TABLE %s (id uuid PRIMARY KEY, payload text, at timestamptz); CREATE INDEX ON %s (at, id);
		INSERT INTO %s SELECT gen_random_uuid(), n, now() FROM generate_series(1, 3000) n; CREATE SEQUENCE `+looks+`; GRANT USAGE ON `+looks+` TO PUBLIC`, "SELECT")
	s := d.open(t, Config{Table: "events", Where: "nextval('" + looks + "') <> 0", Mapping: Mapping{
		ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "at", Sent: Sent{As: SentCursor}, Start: Start{From: StartBeginning},
	}})
	settle(t, s, storeapi.Settlement{Delivered: refs(fetch(t, s, storeapi.FetchQuery{Rows: 10}).Rows)})
	for progressOf(t, d, "watermark") < 0 { // a transaction of the server's own may hold it for a moment
		housekeep(t, d, s)
	}
	d.exec(t, "ALTER SEQUENCE "+looks+" RESTART")
	if rows, n := len(fetch(t, s, storeapi.FetchQuery{Rows: 100}).Rows), d.count(t, "SELECT last_value FROM "+looks); rows != 100 || n > 400 {
		t.Errorf("%d rows read to return %d", n, rows)
	}
}

func TestCursor_IDsThatStartAgainAreSent(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		s := d.open(t, logTable(t, d, Start{From: StartBeginning}))
		d.fill(t, "id", "1", "2")
		deliver(t, s)
		d.exec(t, "DELETE FROM "+d.table("events"))
		expect(t, "of an empty table", housekeep(t, d, s), "[]")
		d.fill(t, "id", "1")
		expect(t, "rows", len(deliver(t, s)), "1")
	})
}

func TestCursor_IDsBeforeTheStartAreReported(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	s := d.open(t, logTable(t, d, Start{After: "2"}))
	d.fill(t, "id", "1", "2", "3")
	deliver(t, s)
	d.exec(t, "DELETE FROM events WHERE id > 1")
	if findings := fmt.Sprint(housekeep(t, d, s)); !strings.Contains(findings, "started again") {
		t.Error(findings)
	}
}

func TestCursor_AnImportAboveTheSequenceHidesNoRow(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", "CREATE TABLE %s (id serial PRIMARY KEY, payload text)", "SELECT")
	d.exec(t, "GRANT SELECT ON "+d.table("events_id_seq")+" TO "+d.quote(d.role))
	s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: Sent{As: SentCursor}, Start: Start{From: StartBeginning}}})
	d.fill(t, "id, payload", "DEFAULT, 'a'", "1000000, 'imported'")
	deliver(t, s)
	if findings := fmt.Sprint(housekeep(t, d, s)); !strings.Contains(findings, "setval") {
		t.Error(findings)
	}
	d.fill(t, "payload", "'b'")
	expect(t, "sent", payloads(deliver(t, s)), "[b]")
}

func TestRewind_OrdinaryChangesSendNothingAgain(t *testing.T) {
	t.Parallel()
	n := newNumbered(t, newSQLite(t))
	for _, createdAt := range []string{"at", ""} {
		n.reset(t, SentCursor, createdAt)
		s := n.relay()
		n.write(1, "a b c d")
		n.deliver(s, "a b c d")
		for _, change := range []string{
			"CREATE TABLE backup AS SELECT * FROM events; DELETE FROM events; INSERT INTO events SELECT * FROM backup; DROP TABLE backup",
			"UPDATE events SET payload = 'erased' WHERE id = 1",
			"UPDATE events SET payload = 'erased' WHERE id = 4",
			"DELETE FROM events WHERE id = 1",
			"DELETE FROM events WHERE id = 4",
		} {
			n.exec(t, change)
			housekeep(t, n.database, s)
			n.deliver(s, "")
		}
		n.exec(t, "DELETE FROM postrider_relay")
		n.config.Mapping.Topic = "=other"
		n.deliver(n.relay(), "")
	}
}

func TestRewind_GoesBackBeforeTheStart(t *testing.T) {
	t.Parallel()
	n := newNumbered(t, newSQLite(t))
	for _, createdAt := range []string{"at", ""} {
		n.reset(t, SentCursor, createdAt)
		n.config.Mapping.Start = Start{After: "2"}
		n.write(1, "a b c")
		s := n.relay()
		n.deliver(s, "c")
		n.removeFrom(1)
		n.write(1, "d")
		n.deliver(s, "d")
	}
}

func TestRewind_HoldsRowsThatItCannotTellApart(t *testing.T) {
	t.Parallel()
	n := newNumbered(t, newSQLite(t))
	for remedy, want := range map[string]string{
		"DELETE FROM postrider_progress WHERE source = 'main.events'; DELETE FROM postrider_tracked": "c d e",
		"DELETE FROM postrider_progress WHERE source = 'bookmarks of main.events'":                   "e",
	} {
		n.reset(t, SentCursor, "")
		s := n.relay()
		n.write(1, "a b")
		n.deliver(s, "a b")
		n.exec(t, "DELETE FROM events")
		n.write(1, "c d e")
		if _, err := s.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10}); !strings.Contains(errclass.HintOf(err), "'bookmarks of main.events'") {
			t.Fatalf("fetch: %v", err)
		}
		n.exec(t, remedy)
		n.deliver(s, want)
	}
}

func TestRewind_FewerRowsWithOtherContentAreNew(t *testing.T) {
	t.Parallel()
	n := newNumbered(t, newSQLite(t))
	n.reset(t, SentCursor, "")
	n.write(1, "a b c")
	n.deliver(n.relay(), "a b c")
	n.exec(t, "DELETE FROM events")
	n.write(1, "d e")
	n.deliver(n.relay(), "d e")
}

func TestRewind_NewTimesDoNotUndoTheStart(t *testing.T) {
	t.Parallel()
	n := newNumbered(t, newSQLite(t))
	n.reset(t, SentCursor, "at")
	n.config.Mapping.Start = Start{After: "2"}
	n.write(1, "a b c")
	s := n.relay()
	n.deliver(s, "c")
	n.exec(t, "UPDATE events SET at = '2021-01-01 00:00:00.5'")
	if f, err := s.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10}); !strings.Contains(errclass.HintOf(err), "if the rows were updated") {
		t.Fatalf("fetched %v, %v", payloads(f.Rows), err)
	}
}

func TestCursor_ARelayJoinsWhileTheProgressIsLocked(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	c := logTable(t, d, Start{From: StartBeginning})
	join(t, d.open(t, c))
	tx, err := d.BeginTx(t.Context(), nil)
	must(t, err)
	defer tx.Rollback()
	_, err = tx.ExecContext(t.Context(), "SELECT 1 FROM "+d.table("postrider_progress")+" FOR UPDATE")
	must(t, err)
	s := d.open(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err = s.Join(ctx, driver.Member{Fence: driver.Fence{Instance: outbox.NewID().String()}, Claim: spec.ClaimLanes})
	must(t, err)
}

func TestRewind_WarnsOfALastRowThatMayBeNew(t *testing.T) {
	t.Parallel()
	n := newNumbered(t, newSQLite(t))
	n.reset(t, SentCursor, "")
	s := n.relay()
	n.write(1, "a b")
	n.deliver(s, "a b")
	n.exec(t, "DELETE FROM events WHERE id = 2")
	n.write(2, "c")
	if findings := fmt.Sprint(housekeep(t, n.database, s)); !strings.Contains(findings, "its last row has changed") {
		t.Fatal(findings)
	}
	n.exec(t, "DELETE FROM postrider_tracked WHERE id = '2'")
	housekeep(t, n.database, s)
	n.deliver(s, "c")
}
