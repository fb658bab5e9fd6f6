package adopted

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

func TestFetch_OddIdsAreLeftOutAndCounted(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d *database) {
		d.create(t, "events", `CREATE TABLE %s (id VARCHAR(40) UNIQUE, topic TEXT, payload TEXT, sent_at TEXT)`, "SELECT, UPDATE")
		for _, row := range []string{
			`NULL, 't', 'no id'`, `NULL, 't', 'no id'`, `'', 't', 'empty id'`, `'0190c8e2-0000-7000-8000-000000000003', '', 'no topic'`,
			`'0190C8E2-0000-7000-8000-000000000001', 't', 'upper'`, `'0190c8e2000070008000000000000002', 't', 'bare'`,
		} {
			d.exec(t, "INSERT INTO "+d.table("events")+" (id, topic, payload) VALUES ("+row+")")
		}
		s := d.store(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "topic", Payload: "payload", Sent: Sent{Column: "sent_at"}}})
		server, err := s.Open(t.Context())
		if err != nil || !slices.ContainsFunc(server.Findings, func(f driver.Finding) bool { return strings.Contains(f.Problem, ": 4 unsent rows are left out") }) {
			t.Errorf("%+v, %v", server.Findings, err)
		}
		rows := fetch(t, s, storeapi.FetchQuery{Rows: 2}).Rows
		if got := payloads(rows); !slices.Equal(got, []string{"upper", "bare"}) {
			t.Errorf("got %v", got)
		}
		if f := fetch(t, s, storeapi.FetchQuery{Skip: []storeapi.RowID{rows[0].ID, rows[1].ID}}); len(f.Rows) != 0 {
			t.Errorf("in flight, and fetched: %v", payloads(f.Rows))
		}
		if out, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(rows)}); err != nil || out.Missed != 0 {
			t.Errorf("%+v, %v", out, err)
		}
	})
}

// Go's RFC3339Nano leaves out trailing zeros, so that as text a full second comes
// behind its fractions.
func TestFetch_TimesAsTextInOrder(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	d.create(t, "events", `CREATE TABLE %s (id TEXT PRIMARY KEY, payload TEXT, at TEXT, sent_at DATETIME); CREATE INDEX unsent ON events (at) WHERE sent_at IS NULL`, "")
	began := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	var want []string
	for i := range 40 {
		at := began.Add(time.Duration(i) * 250 * time.Millisecond)
		d.exec(t, `INSERT INTO events (id, payload, at) VALUES (?, ?, ?)`, outbox.NewID().String(), fmt.Sprint(i), at.Format(time.RFC3339Nano))
		want = append(want, fmt.Sprint(i))
	}
	s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Key: "=k", Payload: "payload", CreatedAt: "at", Sent: Sent{Column: "sent_at"}}})
	var got []string
	for len(got) < len(want) {
		f := fetch(t, s, storeapi.FetchQuery{Rows: 3})
		got = append(got, payloads(f.Rows)...)
		if out, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(f.Rows)}); err != nil || out.Missed != 0 || len(f.Rows) == 0 {
			t.Fatalf("%+v, %v", out, err)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("order %v", got)
	}
	if n := d.count(t, `SELECT count(*) FROM events WHERE sent_at GLOB '20??-??-??T??:??:??.???Z'`); n != 40 {
		t.Errorf("%d of 40 times are in the form of the others", n)
	}
}

// An id without AUTOINCREMENT comes back; what was known of the old row is nothing to
// the new one.
func TestFetch_AnIdThatCameBackIsANewRow(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload TEXT, at TEXT DEFAULT (strftime('%Y-%m-%d %H:%M:%f')))`, "")
	s := d.open(t, Config{Table: "events", Mapping: Mapping{ID: "id", Topic: "=t", Key: "=k", Payload: "payload", CreatedAt: "at", Sent: Sent{As: SentDelete}}})
	d.exec(t, `INSERT INTO events (payload, at) VALUES ('old', '2026-01-01 00:00:00')`)
	old := fetch(t, s, storeapi.FetchQuery{}).Rows
	if _, err := s.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: old[0].Ref, Held: storeapi.HeldBlocked}}}); err != nil {
		t.Fatal(err)
	}
	d.exec(t, `DELETE FROM events`)
	d.exec(t, `INSERT INTO events (payload) VALUES ('new')`)
	if got := payloads(fetch(t, s, storeapi.FetchQuery{}).Rows); !slices.Equal(got, []string{"new"}) {
		t.Errorf("got %v", got)
	}
	if out, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(old)}); err != nil || out.Missed != 1 {
		t.Errorf("a late settle of the old row: %+v, %v", out, err)
	}
}

// S14: the first row alone is in the statistics, so that a semi-join would run its
// locking part again for each row.
func TestS14_AClaimNeverTakesMoreThanItsLimit(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", plain, "SELECT, UPDATE")
	d.insert(t, "events", 1)
	d.exec(t, "ANALYZE "+d.table("events"))
	d.exec(t, `INSERT INTO `+d.table("events")+` (id, subject, payload) SELECT n, 'k', 'p' FROM generate_series(2, 200) n`)
	s := d.open(t, Config{Table: "events", Mapping: plainMapping})
	for _, limit := range []int{1, 10} {
		n, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: limit}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
			free := d.count(t, `SELECT count(*) FROM (SELECT 1 FROM `+d.table("events")+` WHERE sent = 0 FOR UPDATE SKIP LOCKED) f`)
			if locked := d.count(t, `SELECT count(*) FROM `+d.table("events")+` WHERE sent = 0`) - free; locked != limit || len(rows) != limit {
				t.Errorf("limit %d: %d rows locked, %d claimed", limit, locked, len(rows))
			}
			return storeapi.Settlement{Delivered: refs(rows)}
		})
		if n.Rows != limit || err != nil {
			t.Error(n.Rows, err)
		}
	}
}

// S22: the unsent rows are found by the index that the table has for them.
func TestS22_TheIndexOfUnsentRowsIsUsed(t *testing.T) {
	t.Parallel()
	eachKindWith(t, "postgres", func(t *testing.T, d *database) {
		on := map[outbox.Dialect]struct{ rows, index, analyze, explain, limit, used string }{
			outbox.Postgres: {
				`generate_series(1, 20000) n`, `ON %s (at) WHERE sent_at IS NULL`, `ANALYZE`,
				`EXPLAIN `, ` LIMIT 100`, `Index Scan using unsent`,
			},
			outbox.MySQL: {
				`(SELECT seq AS n FROM seq_1_to_20000) s`, `ON %s (sent_at, at)`, `ANALYZE TABLE %s`,
				`EXPLAIN FORMAT=JSON `, ` LIMIT 100`, `"key": "unsent"`,
			},
			outbox.SQLite: {
				`(WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 20000) SELECT n FROM s) s`,
				`ON events (at) WHERE sent_at IS NULL`, `ANALYZE`, `EXPLAIN QUERY PLAN `, ``, `USING INDEX unsent`,
			},
		}[d.dialect]
		name := func(text string) string { return strings.ReplaceAll(text, "%s", d.table("events")) }
		d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, at INTEGER, payload TEXT, sent_at BIGINT)`, "SELECT, UPDATE")
		d.exec(t, `CREATE INDEX unsent `+name(on.index))
		d.exec(t, `INSERT INTO `+d.table("events")+` SELECT n, n, 'p', CASE WHEN n % 100 > 0 THEN 1 END FROM `+on.rows)
		d.exec(t, name(on.analyze))
		s := d.open(t, Config{Table: "events", Mapping: Mapping{
			ID: "id", Topic: "=t", Payload: "payload", CreatedAt: "at", Order: OrderCreated, Sent: Sent{Column: "sent_at"},
		}})
		st := fetchStatement(t, s, storeapi.FetchQuery{Skip: []storeapi.RowID{{Lo: 100}, {Lo: 200}}})
		if plan := d.plan(t, on.explain+st.String()+on.limit, st.Args); !strings.Contains(plan, on.used) {
			t.Error(plan)
		}
	})
}

// queries counts what is sent to the team's database.
type queries struct{ n atomic.Int64 }

func (q *queries) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	q.n.Add(1)
	return ctx
}
func (*queries) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func TestFetch_AnIdleLookIsTwoQueries(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", plain, "SELECT, UPDATE")
	var q queries
	s := d.store(t, Config{Table: "events", Mapping: plainMapping})
	s.pool.DB.Close() //nolint:errcheck // it never connected
	s.pool.DB = openPostgres(t, d.url, func(c *pgx.ConnConfig) { c.Tracer = &q })
	if _, err := s.Open(t.Context()); err != nil {
		t.Fatal(err)
	}
	fetch(t, s, storeapi.FetchQuery{}) // also asks for retries, after a start
	before := q.n.Load()
	for range 10 {
		fetch(t, s, storeapi.FetchQuery{})
	}
	if n := q.n.Load() - before; n != 10 { // and one each of our own store
		t.Errorf("%d queries in 10 fetches", n)
	}
}

// S27: a counter of the team's own is at the end of its type.
func TestS27_ACounterAtItsLimitFailsNoBatch(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", `CREATE TABLE %s (id int PRIMARY KEY, payload text, tries smallint DEFAULT 32767, again timestamptz, sent boolean DEFAULT false)`, "SELECT, UPDATE")
	d.exec(t, `INSERT INTO `+d.table("events")+` (id, payload) SELECT n, 'p' FROM generate_series(1, 100) n`)
	s := d.open(t, Config{Table: "events", Mapping: Mapping{
		ID: "id", Topic: "=t", Payload: "payload", Attempts: "tries", RetryAt: "again", Sent: Sent{Column: "sent", As: SentFlag},
	}})
	rows := fetch(t, s, storeapi.FetchQuery{}).Rows
	if len(rows) != 100 || rows[0].Attempts != math.MaxInt16 {
		t.Fatalf("%d rows, %d attempts", len(rows), rows[0].Attempts)
	}
	out, err := s.Settle(t.Context(), storeapi.Settlement{
		Marks:     []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldRetry, After: time.Hour, Attempts: rows[0].Attempts + 1}},
		Delivered: refs(rows[1:]),
	})
	if err != nil || out.Missed != 0 {
		t.Errorf("%+v, %v", out, err)
	}
	if n := d.count(t, `SELECT count(*) FROM `+d.table("events")+` WHERE NOT sent AND tries = 32767 AND again > now() + interval '59 minutes'`); n != 1 {
		t.Errorf("%d rows with the mark in the team's own columns", n)
	}
}

// S51: two tenants in one database, and a role that finds nothing by itself.
func TestS51_TenantsAreApart(t *testing.T) {
	t.Parallel()
	db := newPostgres(t)
	db.exec(t, `ALTER ROLE `+db.quote(db.role)+` SET search_path = ''`)
	for _, tenant := range []*database{db.schema(t), db.schema(t)} {
		tenant.withoutOrigin(t).create(t, "events", plain, "SELECT, UPDATE")
		tenant.exec(t, fmt.Sprintf(`INSERT INTO %s (id, subject, payload) VALUES (1, 'k', '%s')`, tenant.table("events"), tenant.names.Schema))
		s := tenant.open(t, Config{Table: "events", Mapping: plainMapping})
		rows := fetch(t, s, storeapi.FetchQuery{}).Rows
		if got := payloads(rows); !slices.Equal(got, []string{tenant.names.Schema}) {
			t.Errorf("%s: %v", tenant.names.Schema, got)
		}
		if want := "shop/" + tenant.names.Schema + ".events/1"; rows[0].Identity != want {
			t.Errorf("identity %s, want %s", rows[0].Identity, want)
		}
		if out, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(rows)}); err != nil || out.Missed != 0 {
			t.Errorf("%+v, %v", out, err)
		}
	}
}

// S65, S67 and S68: what is kept as bytes or text arrives as it was written.
func TestS65_S67_S68_PayloadsArriveAsWritten(t *testing.T) {
	t.Parallel()
	documents := []string{
		`{"zebra":1,"a":2,"a":3, "n":1.0e2 }`, `{"id":9007199254740993,"x":1e400,"y":0.1000000000000000055}`,
		`{"a":"\u0000"}`, `"\ud800"`, ``, `{"large": "` + strings.Repeat("é", 30000) + `"}`,
	}
	eachKindWith(t, "postgres mariadb", func(t *testing.T, d *database) {
		types := []string{"text", "bytea", "varchar(70000)"}
		if d.dialect == outbox.SQLite {
			types = []string{"TEXT", "BLOB", "JSON"}
		}
		if d.dialect == outbox.MySQL { // whose JSON takes only what is valid
			types = []string{"mediumtext", "longblob"}
		}
		for i, typ := range types {
			name := fmt.Sprint("events", i)
			d.create(t, name, `CREATE TABLE %s (id INTEGER PRIMARY KEY, payload `+typ+`, sent INTEGER DEFAULT 0)`, "SELECT, UPDATE")
			for n, document := range documents {
				var value any = document
				if typ == "bytea" || strings.Contains(strings.ToUpper(typ), "BLOB") {
					value = []byte(document)
				}
				d.exec(t, `INSERT INTO `+d.table(name)+` (id, payload) VALUES ($1, $2)`, n, value)
			}
			s := d.open(t, Config{Table: name, Mapping: Mapping{ID: "id", Topic: "=t", Payload: "payload", Sent: Sent{Column: "sent", As: SentFlag}}})
			if got := payloads(fetch(t, s, storeapi.FetchQuery{}).Rows); !slices.Equal(got, documents) {
				t.Errorf("%s: %.300q", typ, got)
			}
		}
	})
}

// Two relays share the rows by their lanes, which the database and the relay compute
// each for itself.
func TestFetch_LanesAreThoseOfTheRelay(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		d    *database
		ids  map[string]string // by type
		rows string
	}{
		"postgres": {migratedPostgres(t), map[string]string{
			"bigint": "n * 12345678901", "uuid": "gen_random_uuid()", "text": "upper(CAST(gen_random_uuid() AS text))", "bytea": "uuid_send(gen_random_uuid())",
		}, "generate_series(1, 100) n"},
		"mariadb": {newMariaDB(t), map[string]string{
			"bigint": "n * 12345678901", "char(36)": "UUID()", "binary(16)": "UNHEX(REPLACE(UUID(), '-', ''))",
		}, "(SELECT seq AS n FROM seq_1_to_100) s"},
	} {
		for typ, id := range c.ids {
			d, table := c.d, "events "+typ
			d.create(t, table, `CREATE TABLE %s (id `+typ+` PRIMARY KEY, subject text, payload text, sent_at timestamp NULL)`, "SELECT, UPDATE")
			d.exec(t, `INSERT INTO `+d.table(table)+` SELECT `+id+`, CASE WHEN n > 50 THEN concat('clé ', n) END, n, NULL FROM `+c.rows)
			s := d.open(t, Config{Table: table, Mapping: Mapping{ID: "id", Topic: "=t", Key: "subject", Payload: "payload", Sent: Sent{Column: "sent_at"}}})
			all := fetch(t, s, storeapi.FetchQuery{}).Rows
			var lanes driver.Lanes
			for lane := range 100 {
				lanes.Add(uint8(lane))
			}
			want := slices.DeleteFunc(slices.Clone(all), func(r storeapi.Row) bool { return !lanes.Has(storeapi.LaneOf(r.Key.Key, r.EventID)) })
			if got := fetch(t, s, storeapi.FetchQuery{Lanes: &lanes}).Rows; len(all) != 100 || len(want) == 0 || !slices.Equal(payloads(got), payloads(want)) {
				t.Errorf("%s, %s: %d rows, want %d of %d", name, typ, len(got), len(want), len(all))
			}
			if out, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(all)}); err != nil || out.Missed != 0 {
				t.Errorf("%s, %s: %+v, %v", name, typ, out, err)
			}
		}
	}
}

// Where a table has an event_id that is not filled in, or is no uuid, a row without a key
// is in the lane of its id. One of two relays must have it.
func TestFetch_ARowWithoutAnEventIDHasALane(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, d := range map[string]*database{"postgres": migratedPostgres(t), "mariadb": newMariaDB(t)} {
		for i, typ := range []string{"varchar(40)", "uuid"} {
			table := fmt.Sprint("events", i)
			d.create(t, table, `CREATE TABLE %s (id INTEGER PRIMARY KEY, event_id `+typ+`, payload text, sent INTEGER DEFAULT 0)`, "SELECT, UPDATE")
			events := []string{"NULL", "'0190c8e2-0000-7000-8000-000000000001'", "'evt_3'", "''"}
			if typ == "uuid" {
				events = events[:2]
			}
			for n, event := range events {
				d.exec(t, fmt.Sprintf(`INSERT INTO %s (id, event_id, payload) VALUES (%d, %s, 'p')`, d.table(table), n+1, event))
			}
			s := d.open(t, Config{Table: table, Mapping: Mapping{ID: "id", EventID: "event_id", Topic: "=t", Payload: "payload", Sent: Sent{Column: "sent", As: SentFlag}}})
			var lanes [2]driver.Lanes
			for lane := range 256 {
				lanes[lane%2].Add(uint8(lane))
			}
			got := 0
			for i := range lanes {
				for _, r := range fetch(t, s, storeapi.FetchQuery{Lanes: &lanes[i]}).Rows {
					if got++; !lanes[i].Has(storeapi.LaneOf("", r.EventID)) {
						t.Errorf("%s, %s: row %d is of another lane", name, typ, r.ID.Int())
					}
				}
			}
			if got != len(events) {
				t.Errorf("%s, %s: the two relays get %d rows of %d", name, typ, got, len(events))
			}
		}
	}
}
