package adopted

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/adopted/internal/cursor"
	"github.com/postrider/postrider/store/adopted/internal/pool"
)

// logTable makes a table that the relay may only read.
func logTable(t *testing.T, d *database, start Start) Config {
	t.Helper()
	d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, topic varchar(10) DEFAULT 't', payload text, at `+d.timeType()+`)`, "SELECT")
	return Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "topic", Payload: "payload", Sent: Sent{As: SentCursor}, Start: start}}
}

// housekeep keeps house as often as a proof takes, each time after the lag has passed.
func housekeep(t *testing.T, d *database, s *Store) (findings []driver.Finding) {
	t.Helper()
	for range 3 {
		d.exec(t, "UPDATE "+d.table("postrider_progress")+" SET seen_at = seen_at - "+fmt.Sprint(cursor.DrawLag.Microseconds()))
		for more := true; more; {
			kept, err := s.Keep(t.Context())
			must(t, err)
			findings, more = append(findings, kept.Findings...), kept.More
		}
	}
	return findings
}

func progressOf(t *testing.T, d *database, column string) int {
	t.Helper()
	return d.count(t, "SELECT "+column+" FROM "+d.table("postrider_progress")+" WHERE source NOT LIKE '% of %'")
}

func join(t *testing.T, s *Store) {
	t.Helper()
	if _, err := s.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: outbox.NewID().String()}, Claim: spec.ClaimLanes}); err != nil {
		t.Fatal(err)
	}
}

func TestCursor_Starts(t *testing.T) {
	t.Parallel()
	everyKindWith(t, "postgres mariadb", func(t *testing.T, d *database) {
		c := logTable(t, d, Start{})
		for _, test := range []struct {
			start  Start
			byTime bool
			want   string
		}{
			{Start{From: StartBeginning}, false, "[1 2 late 4 5 new]"},
			{Start{From: StartNow}, false, "[late new]"},
			{Start{After: "2"}, false, "[late 4 5 new]"},
			{Start{From: StartBeginning}, true, "[5 1 2 late 4 new]"},
			{Start{From: StartNow}, true, "[late new]"},
			{Start{After: "1"}, true, "[2 late 4 new]"},
		} {
			for _, table := range []string{"events", "postrider_progress", "postrider_tracked", "postrider_relay"} {
				d.exec(t, "DELETE FROM "+d.table(table))
			}
			const early, at = "'2020-01-01 00:00:00'", "'2020-01-02 00:00:00'"
			d.fill(t, "id, payload, at", "1, '1', "+at, "2, '2', "+at, "4, '4', "+at, "5, '5', "+early)
			if c.Mapping.Start = test.start; test.byTime {
				c.Mapping.CreatedAt, c.Mapping.Order = "at", OrderCreated
			}
			s := d.open(t, c)
			fetch(t, s, storeapi.FetchQuery{})
			report(t, s)
			expect(t, "progress that a reader records", progressOf(t, d, "count(*)"), "0")
			join(t, s)
			d.fill(t, "id, payload, at", "3, 'late', "+at, "6, 'new', '2020-01-03 00:00:00'")

			c.Mapping.Start = Start{From: StartBeginning} // it has had its effect
			s = d.open(t, c)
			expect(t, fmt.Sprint(test), payloads(deliver(t, s)), test.want)
			housekeep(t, d, s)
			expect(t, "left", len(deliver(t, s)), "0")
		}
		c.Mapping.Order = OrderID
		if _, err := d.store(t, c).Open(t.Context()); !errclass.IsMisconfigured(err) || !strings.Contains(err.Error(), "recorded by other columns") {
			t.Errorf("another order: %v", err)
		}
	})
}

func TestCursor_ALowerIDThatCommitsLateIsSentAtOnce(t *testing.T) {
	t.Parallel()
	for _, d := range []*database{migratedPostgres(t), newMariaDB(t)} {
		s := d.open(t, logTable(t, d, Start{From: StartBeginning}))
		tx := d.openTx(t, "INSERT INTO "+d.table("events")+" (id, payload) VALUES (2, 'late')")
		d.fill(t, "id, payload", "1, 'a'", "3, 'b'")
		expect(t, "committed", payloads(deliver(t, s)), "[a b]")
		housekeep(t, d, s)
		expect(t, "uncommitted", len(deliver(t, s)), "0")
		commit(t, tx)
		d.fill(t, "id, payload", "4, 'next'")
		expect(t, "without a sweep, and in order", payloads(deliver(t, s)), "[late next]")
		expect(t, "findings", housekeep(t, d, s), "[]")
		expect(t, "watermark", progressOf(t, d, "watermark"), "4")
	}
}

func TestCursor_ASweepFindsARowBehindTheWatermark(t *testing.T) {
	t.Parallel()
	everyKindWith(t, "postgres", func(t *testing.T, d *database) {
		s := d.open(t, logTable(t, d, Start{From: StartBeginning}))
		d.fill(t, "id, payload", "100, 'a'")
		deliver(t, s)
		housekeep(t, d, s)
		expect(t, "watermark", progressOf(t, d, "watermark"), "100")
		d.fill(t, "id, payload", "50, 'from a cached sequence'")
		expect(t, "findings", len(housekeep(t, d, s)), "1")
		expect(t, "sent", payloads(deliver(t, s)), "[from a cached sequence]")
	})
}

func TestCursor_ATimeInTheFutureDoesNotMoveTheWatermark(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		c := logTable(t, d, Start{From: StartBeginning})
		c.Mapping.CreatedAt, c.Mapping.Order = "at", OrderCreated
		s := d.open(t, c)
		d.fill(t, "id, payload, at", "1, 'a', '2020-01-01 00:00:00'", "2, 'future', '2999-01-01 00:00:00'", "3, 'no time', NULL")
		expect(t, "sent", payloads(deliver(t, s)), "[a future]")
		housekeep(t, d, s)
		d.fill(t, "id, payload, at", "4, 'b', '2020-01-02 00:00:00'")
		expect(t, "sent without a sweep", payloads(deliver(t, s)), "[b]")
		expect(t, "left out", report(t, s).LeftOutEvents, "1")
	})
}

func TestCursor_EntriesAreRemovedAndUnsentRowsStay(t *testing.T) {
	t.Parallel()
	const rows = cursor.KeptEntries + cursor.StepRows + 500
	eachKind(t, func(t *testing.T, d *database) {
		if d.dialect != outbox.SQLite {
			tier.Full(t)
		}
		s := d.open(t, logTable(t, d, Start{From: StartBeginning}))
		d.exec(t, "INSERT INTO "+d.table("events")+" (id, payload) SELECT n, n FROM "+d.numbers(rows)+" WHERE n <> 7")
		d.exec(t, "UPDATE "+d.table("events")+" SET topic = 'paused' WHERE id IN (3, 4)")
		sent := 0
		for more := true; more; {
			f := fetch(t, s, storeapi.FetchQuery{Rows: 4000, Without: []string{"paused"}})
			settle(t, s, storeapi.Settlement{Delivered: refs(f.Rows)})
			sent, more = sent+len(f.Rows), f.More
		}
		housekeep(t, d, s)
		entries := func() int { return d.count(t, "SELECT count(*) FROM "+d.table("postrider_tracked")) }
		expect(t, "sent, watermark, entries", []int{sent, progressOf(t, d, "watermark"), entries()}, fmt.Sprint([]int{rows - 3, rows, rows - 1}))

		d.exec(t, "UPDATE "+d.table("postrider_tracked")+" SET sent_at = 1 WHERE sent_at IS NOT NULL") // a day passes
		d.exec(t, "DELETE FROM "+d.table("events")+" WHERE id = 4")
		d.fill(t, "id, payload", "7, 'very late'")
		housekeep(t, d, s)
		expect(t, "closed, entries", []int{progressOf(t, d, "closed"), entries()}, fmt.Sprint([]int{rows - cursor.KeptEntries, cursor.KeptEntries + 2}))
		expect(t, "replayed behind closed", act(t, s, operate.Replay, "5"), "1")
		expect(t, "pending", []any{report(t, s).PendingEvents, len(list(t, s, operate.Pending))}, "[3 3]")
		expect(t, "sent at last", payloads(deliver(t, s)), "[3 5 very late]")
		expect(t, "left", len(deliver(t, s)), "0")
	})
}

// A log may be ordered by the transaction that wrote each row.
func TestCursor_OrderedByTransaction(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", `CREATE TABLE %s (n bigserial, tx xid8 NOT NULL DEFAULT pg_current_xact_id(), payload text, PRIMARY KEY (tx, n))`, "SELECT")
	d.fill(t, "payload", "'a'", "'b'")
	after, err := pool.First[string](t.Context(), d.DB, "SELECT tx || '/' || n FROM "+d.table("events")+" WHERE payload = 'a'")
	must(t, err)
	s := d.open(t, Config{Table: "events", Mapping: Mapping{
		IDOf: []string{"tx", "n"}, OrderBy: "tx", Topic: "=t", Payload: "payload", Sent: Sent{As: SentCursor}, Start: Start{After: *after},
	}})
	join(t, s)
	early := d.openTx(t, "SELECT pg_current_xact_id()")
	d.fill(t, "payload", "'c'")
	expect(t, "sent", payloads(deliver(t, s)), "[b c]")
	housekeep(t, d, s)
	inTx(t, early, "INSERT INTO "+d.table("events")+" (payload) VALUES ('early')")
	commit(t, early)
	expect(t, "sent without a sweep", payloads(deliver(t, s)), "[early]")
}

// The key of a table that is partitioned by time has the time too, so an id can repeat.
func TestCursor_AnIDThatIsUniqueOnlyWithItsTime(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, d := range []*database{migratedPostgres(t), newMariaDB(t)} {
		d.create(t, "events", `CREATE TABLE %s (id int, at `+d.timeType()+`, payload text, PRIMARY KEY (id, at))`, "SELECT")
		d.fill(t, "id, at, payload", "1, '2020-01-01', 'a'", "2, '2020-01-01', 'b'")
		s := d.open(t, Config{Table: "events", Mapping: Mapping{
			ID: "id", CreatedAt: "at", Topic: "=t", Payload: "payload", Sent: Sent{As: SentCursor}, Start: Start{From: StartBeginning},
		}})
		expect(t, "sent", payloads(deliver(t, s)), "[a b]")
		d.fill(t, "id, at, payload", "2, '2020-01-02', 'c'")
		expect(t, "sent next", payloads(deliver(t, s)), "[c]")
		housekeep(t, d, s)
		expect(t, "left", len(deliver(t, s)), "0")
	}
}
