package adopted

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
)

// The cure for an order by uuids is a column from a sequence. What was held when the
// mapping is changed names its row by the old id.
func TestFetch_AnotherIdColumnThanBefore(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d *database) {
		d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, uid CHAR(36) UNIQUE, payload TEXT, sent INTEGER DEFAULT 0)`, "SELECT, UPDATE")
		d.exec(t, "INSERT INTO "+d.table("events")+" (id, uid, payload) VALUES (1, '0190c8e2-0000-7000-8000-000000000001', 'p1'), (2, '0190c8e2-0000-7000-8000-000000000002', 'p2')")
		sequence := Mapping{ID: "id", EventID: "uid", Topic: "=t", Key: "=k", Payload: "payload", Sent: Sent{Column: "sent", As: SentFlag}}
		uuids := sequence
		uuids.ID, uuids.EventID = "uid", ""
		for _, m := range []Mapping{uuids, sequence, uuids} {
			s := d.open(t, Config{Table: "events", Mapping: m})
			f := fetch(t, s, storeapi.FetchQuery{})
			if got := payloads(f.Rows); !slices.Equal(got, []string{"p1", "p2"}) {
				t.Fatalf("by %s: %v, closed %v", m.ID, got, f.Closed)
			}
			if _, err := s.Keep(t.Context()); err != nil {
				t.Error(err)
			}
			if _, err := s.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: f.Rows[0].Ref, Held: storeapi.HeldBlocked}}}); err != nil {
				t.Error(err)
			}
		}
		if n := d.count(t, "SELECT count(*) FROM "+d.table("postrider_hold")); n != 1 {
			t.Errorf("%d rows are held", n)
		}
	})
}

// The usual collations of MySQL and MariaDB ignore case and trailing spaces, and keys do not.
func TestFetch_TellsKeysApartThatTheirColumnsDoNot(t *testing.T) {
	t.Parallel()
	everyKindWith(t, "mariadb", func(t *testing.T, d *database) {
		d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, topic VARCHAR(9), k VARCHAR(9), payload TEXT, sent INTEGER DEFAULT 0)`, "SELECT, UPDATE")
		d.exec(t, "INSERT INTO "+d.table("events")+` (id, topic, k, payload) VALUES (1, 't', 'a', 'held'), (2, 't', 'b', 'held'),
			(3, 't', 'A', 'upper'), (4, 't', 'a', 'behind'), (5, 't', 'b', 'behind'), (6, 't', 'b ', 'space'), (7, 'T', 'b', 'topic')`)
		s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "topic", Key: "k", Payload: "payload", Sent: Sent{Column: "sent", As: SentFlag}}})
		held := fetch(t, s, storeapi.FetchQuery{}).Rows[:2]
		_, err := s.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: held[0].Ref, Held: storeapi.HeldBlocked}, {Ref: held[1].Ref, Held: storeapi.HeldBlocked}}})
		must(t, err)
		if f := fetch(t, s, storeapi.FetchQuery{}); !slices.Equal(payloads(f.Rows), []string{"upper", "space", "topic"}) || len(f.Closed) != 2 {
			t.Errorf("rows %v, and %d of closed keys", payloads(f.Rows), len(f.Closed))
		}
	})
}

func TestFetch_BusyKeysFromAJSONPathUnderAConstantTopic(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		const inFlight = 400
		var values []string
		var skip []storeapi.RowID
		for id := range int64(inFlight + 2) {
			values, skip = append(values, fmt.Sprintf(`(%d, '{"k":"%c"}')`, id+1, "aA"[id%2])), append(skip, storeapi.IntID(id+1))
		}
		d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload TEXT, sent INTEGER DEFAULT 0)`, "SELECT, UPDATE")
		d.exec(t, "INSERT INTO "+d.table("events")+" (id, payload) VALUES "+strings.Join(values, ", "))
		s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Key: "payload->k", Payload: "payload", Sent: Sent{Column: "sent", As: SentFlag}}})
		first := fetch(t, s, storeapi.FetchQuery{Rows: 1}).Rows[0]
		_, err := s.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: first.Ref, Held: storeapi.HeldBlocked}}})
		must(t, err)
		if f := fetch(t, s, storeapi.FetchQuery{Skip: skip[:inFlight]}); !slices.Equal(payloads(f.Rows), []string{`{"k":"A"}`}) || len(f.Closed) != 1 {
			t.Errorf("rows %v, and %d of closed keys", payloads(f.Rows), len(f.Closed))
		}
	})
}

// rowsRead is the largest number of rows that one query returned.
type rowsRead struct{ most atomic.Int64 }

func (*rowsRead) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	return ctx
}

func (r *rowsRead) TraceQueryEnd(_ context.Context, _ *pgx.Conn, end pgx.TraceQueryEndData) {
	r.most.Store(max(r.most.Load(), end.CommandTag.RowsAffected()))
}

// A key with a long backlog fails: what follows its held rows is not read each time.
func TestReadKeys_ReadsNothingBehindTheHeldRows(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", `CREATE TABLE %s (id uuid PRIMARY KEY, payload text, at timestamptz, sent boolean DEFAULT false)`, "SELECT, UPDATE")
	d.exec(t, `INSERT INTO `+d.table("events")+` (id, payload, at)
		SELECT CAST('0190c8e2-0000-7000-8000-' || lpad(CAST(n AS text), 12, '0') AS uuid), n, now() + n * interval '1 microsecond' FROM generate_series(1, 1000) n`)
	for name, created := range map[string]string{"by id": "", "by time": "at"} {
		var read rowsRead
		s := d.store(t, Config{Table: "events", Mapping: Mapping{
			ID: "id", Topic: "=" + name, Key: "=k", Payload: "payload", CreatedAt: created, Sent: Sent{Column: "sent", As: SentFlag},
		}})
		s.pool.DB.Close() //nolint:errcheck // it never connected
		s.pool.DB = openPostgres(t, d.url, func(c *pgx.ConnConfig) { c.Tracer = &read })
		if _, err := s.Open(t.Context()); err != nil {
			t.Fatal(err)
		}
		rows := fetch(t, s, storeapi.FetchQuery{Rows: 10}).Rows
		if _, err := s.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{
			{Ref: rows[0].Ref, Held: storeapi.HeldRetry}, {Ref: rows[2].Ref, Held: storeapi.HeldBehind, Keep: true},
		}}); err != nil {
			t.Fatal(err)
		}
		read.most.Store(0)
		keys, err := s.ReadKeys(t.Context(), []storeapi.Key{rows[0].Key}, 100)
		if err != nil || len(keys[0].Rows) != 1 || !keys[0].More {
			t.Errorf("%s: %+v, %v", name, keys, err)
		}
		if n := read.most.Load(); n > 20 {
			t.Errorf("%s: a query returned %d rows", name, n)
		}
		d.exec(t, "DELETE FROM "+d.table("postrider_hold"))
	}
}

// SQLite stores such a text, but ends a statement at that character.
func TestKeys_MayContainNULOnSQLite(t *testing.T) {
	t.Parallel()
	key := `a\0\1$1` + strings.Repeat("\x00b", 500)
	d := newSQLite(t)
	d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY AUTOINCREMENT, k TEXT, payload TEXT, sent_at DATETIME)`, "")
	d.exec(t, `INSERT INTO events (k, payload) VALUES (?, 'held'), (?, 'behind'), ('a', 'other')`, key, key)
	s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Key: "k", Payload: "payload", Sent: Sent{Column: "sent_at"}}})
	first := fetch(t, s, storeapi.FetchQuery{Rows: 1}).Rows[0]
	if got := payloads(fetch(t, s, storeapi.FetchQuery{WithoutKeys: map[string][]string{"t": {first.Key.Key}}}).Rows); !slices.Equal(got, []string{"other"}) {
		t.Errorf("a fetch without the key %q brings %v", first.Key.Key, got)
	}
	if _, err := s.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: first.Ref, Held: storeapi.HeldRetry}}}); err != nil {
		t.Fatal(err)
	}
	if keys, err := s.ReadKeys(t.Context(), []storeapi.Key{first.Key}, 100); err != nil || !slices.Equal(payloads(keys[0].Rows), []string{"held"}) {
		t.Errorf("the read of the key: %+v, %v", keys, err)
	}
}

// The first timestamp of a table in MariaDB is set anew by every UPDATE, if nobody said
// otherwise. A row must still be known as the one that failed.
func TestSettle_ATimeThatMovesWithEachUpdate(t *testing.T) {
	t.Parallel()
	d := newMariaDB(t)
	d.create(t, "events", `CREATE TABLE %s (id int PRIMARY KEY, payload text, tries int DEFAULT 0,
		created_at timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP, sent int DEFAULT 0)`, "SELECT, UPDATE")
	d.exec(t, `INSERT INTO `+d.table("events")+` (id, payload, created_at) VALUES (1, 'p1', '2026-01-01'), (2, 'p2', '2026-01-01')`)
	s := d.open(t, Config{Table: "events", Mapping: Mapping{
		ID: "id", Topic: "=t", Key: "=k", Payload: "payload", CreatedAt: "created_at", Attempts: "tries", Sent: Sent{Column: "sent", As: SentFlag},
	}})
	rows := fetch(t, s, storeapi.FetchQuery{}).Rows
	if _, err := s.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldBlocked, Attempts: 3}}}); err != nil {
		t.Fatal(err)
	}
	if f := fetch(t, s, storeapi.FetchQuery{}); len(f.Rows) != 0 || len(f.Closed) != 1 {
		t.Errorf("rows %v and %d closed, behind a blocked one", payloads(f.Rows), len(f.Closed))
	}
}

// Go's usual type for uuids writes a text, also into a column that SQLite calls a BLOB.
func TestSettle_UUIDsAsTextInABlobColumn(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	d.exec(t, `CREATE TABLE events (id BLOB PRIMARY KEY, payload TEXT, sent INTEGER DEFAULT 0)`)
	d.exec(t, `INSERT INTO events (id, payload) VALUES ('0190c8e2-0000-7000-8000-000000000001', 'text'), (x'0190c8e2000070008000000000000002', 'bytes')`)
	s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: Sent{Column: "sent", As: SentFlag}}})
	rows := fetch(t, s, storeapi.FetchQuery{}).Rows
	if f := fetch(t, s, storeapi.FetchQuery{Skip: []storeapi.RowID{rows[0].ID}}); len(rows) != 2 || !slices.Equal(payloads(f.Rows), payloads(rows[1:])) {
		t.Errorf("%v, and with the first in flight %v", payloads(rows), payloads(f.Rows))
	}
	var marks []storeapi.Mark
	for _, r := range rows {
		marks = append(marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry})
	}
	if out, err := s.Settle(t.Context(), storeapi.Settlement{Marks: marks}); err != nil || out.Missed != 0 {
		t.Errorf("marks: %+v, %v", out, err)
	}
	keys, err := s.ReadKeys(t.Context(), []storeapi.Key{{Topic: "t"}}, 10)
	if err != nil || len(keys[0].Rows) != 2 {
		t.Errorf("held: %+v, %v", keys, err)
	}
	if out, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(rows)}); err != nil || out.Missed != 0 {
		t.Errorf("delivered: %+v, %v", out, err)
	}
}
