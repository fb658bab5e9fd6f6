package adopted

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"strings"
	"testing"
	"time"

	driver "modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/store/adopted/internal/pool"
	"github.com/postrider/postrider/store/adopted/internal/query"
)

func deliverAll(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
	return storeapi.Settlement{Delivered: refs(rows)}
}

func leaveAll(context.Context, []storeapi.Row) storeapi.Settlement { return storeapi.Settlement{} }

// A scan marks the index entries of dead rows, so that the next one does not visit them.
func TestCompete_ClaimsDoNotVisitSettledRows(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", plain+` WITH (autovacuum_enabled = off); CREATE INDEX ON %s (id) WHERE sent = 0;
		INSERT INTO %s (id, payload) SELECT i, 'p' FROM generate_series(1, 2000) i`, "SELECT, UPDATE")
	s := d.open(t, Config{Table: "events", Mapping: plainMapping})
	for n := (storeapi.Claimed{Rows: 1}); n.Rows > 0; {
		var err error
		n, err = s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 100}, deliverAll)
		must(t, err)
	}
	d.SetMaxOpenConns(1)
	d.exec(t, "SET enable_seqscan = off; SET enable_bitmapscan = off")
	first := "EXPLAIN (ANALYZE, FORMAT YAML) SELECT id FROM " + d.table("events") + " WHERE sent = 0 ORDER BY id LIMIT 1"
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) { // an older transaction of another test may delay it
		plan, err := sqldialect.Collect(t.Context(), d.DB, first, nil, sqldialect.Value[string])
		must(t, err)
		if strings.Contains(plan[0], "Heap Fetches: 0") {
			return
		}
		if time.Since(began) > patience {
			t.Fatal(plan[0])
		}
	}
}

func TestCompete_AfterARefusalClaimsAreCareful(t *testing.T) {
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", plain, "SELECT, UPDATE")
	d.insert(t, "events", 10)
	d.exec(t, strings.ReplaceAll(strings.ReplaceAll(triggers[d.dialect], "%%", "%"), "%s", d.names.Schema))
	s := d.open(t, Config{Table: "events", Mapping: plainMapping})
	next := &claim{session: s.session.Load()}
	if n, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 5}, deliverAll); n.Rows != 5 || err != nil || next.careful() {
		t.Errorf("claimed %d, careful %v, %v", n.Rows, next.careful(), err)
	}
	n, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 5}, deliverAll)
	if n.Rows != 5 || err == nil || !strings.Contains(err.Error(), "row 7 ") || seventhPayload.MatchString(err.Error()) || !next.careful() {
		t.Errorf("claimed %d, careful %v, %v", n.Rows, next.careful(), err)
	}
	if n, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 5}, deliverAll); n.Rows != 0 || err != nil {
		t.Errorf("claimed %d again, %v", n.Rows, err)
	}
}

func TestCompete_WithoutRetriesLeavesReplaysToo(t *testing.T) {
	t.Parallel()
	everyKind(t, func(t *testing.T, d *database) {
		s := d.open(t, deletingTable(t, d))
		d.fill(t, "id, payload", "1, 'a'")
		_, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 1}, deliverAll)
		must(t, err)
		expect(t, "replayed", act(t, s, operate.Replay), "1")
		_, err = s.Settle(t.Context(), storeapi.Settlement{Marks: []storeapi.Mark{{Ref: fetch(t, s, storeapi.FetchQuery{}).Rows[0].Ref, Held: storeapi.HeldRetry}}})
		must(t, err)
		for want, withoutRetries := range []bool{true, false} {
			if n, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 1, WithoutRetries: withoutRetries}, leaveAll); n.Rows != want || err != nil {
				t.Errorf("claimed %d, want %d: %v", n.Rows, want, err)
			}
		}
	})
}

func TestCompete_ALeaseOutlastsAShortLongestWait(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	d.create(t, "events", plain, "")
	d.insert(t, "events", 1)
	s := d.open(t, Config{Table: "events", Mapping: plainMapping})
	ctx := storeapi.WithLimits(t.Context(), storeapi.Limits{LongestWait: time.Second})
	_, err := s.Compete(ctx, storeapi.ClaimQuery{Rows: 1}, func(context.Context, []storeapi.Row) storeapi.Settlement {
		if n, err := s.Compete(ctx, storeapi.ClaimQuery{Rows: 1}, leaveAll); n.Rows != 0 || err != nil {
			t.Errorf("a second claim took %d rows, %v", n.Rows, err)
		}
		return storeapi.Settlement{}
	})
	must(t, err)
}

// The limit is about what is sent, not about the columns that it is made of.
func TestFetch_LimitsOfPathsTemplatesAndHeaders(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 1<<19)
	eachKind(t, func(t *testing.T, d *database) {
		c := deletingTable(t, d)
		deep := `{"a":` + strings.Repeat("[", 20000) + strings.Repeat("]", 20000) + "}"
		d.fill(t, "id, payload, headers", `1, '{"small":"s","large":"`+long+`"}', '`+deep+`'`)
		ctx := storeapi.WithLimits(t.Context(), storeapi.Limits{RowBytes: 100000})
		for payload, want := range map[string]string{"payload->small": "s false", "payload->large": " true", "{subject}{payload}": " true"} {
			c.Mapping.Payload = payload
			f, err := d.open(t, c).Fetch(ctx, storeapi.FetchQuery{Rows: 1})
			must(t, err)
			r := f.Rows[0]
			expect(t, payload, fmt.Sprintf("%.9s %v", r.Payload, r.Unloaded >= 1<<19), want)
			expect(t, "flaw", r.Flaw, "its headers are nested deeper than 1000 levels")
		}
	})
}

// cramp makes the connections of a SQLite store fail on every value or record above 8 MiB,
// so that loading one is an error.
func cramp(t *testing.T, s *Store) {
	t.Helper()
	var all []*sql.Conn
	for range pool.Size {
		conn, err := s.pool.DB.Conn(t.Context())
		must(t, err)
		_, err = driver.Limit(conn, sqlite3.SQLITE_LIMIT_LENGTH, 8<<20)
		must(t, err)
		all = append(all, conn)
	}
	for _, conn := range all {
		must(t, conn.Close())
	}
}

func TestSQLite_APathIntoAHugeDocumentIsNotEvaluated(t *testing.T) {
	t.Parallel()
	const huge = 64<<20 + 1
	d := newSQLite(t)
	d.create(t, "events", plain, "")
	byPayload, byType := plainMapping, plainMapping
	byPayload.Payload, byType.Type = "payload->a", "payload->a"
	stores := []*Store{d.open(t, Config{Table: "events", Mapping: byPayload}), d.open(t, Config{Table: "events", Mapping: byType})}
	d.exec(t, `INSERT INTO events (subject, payload) VALUES ('k', zeroblob(?))`, huge)
	for i, s := range stores {
		cramp(t, s)
		f, err := s.Fetch(storeapi.WithLimits(t.Context(), storeapi.Limits{RowBytes: 1 << 20}), storeapi.FetchQuery{Rows: 1})
		if err != nil || len(f.Rows) != 1 || f.Rows[0].Unloaded != huge {
			t.Errorf("mapping %d: %+v, %v", i, f.Rows, err)
		}
	}
	roomy := d.open(t, Config{Table: "events", Mapping: byPayload})
	expect(t, "flaw without a limit", fetch(t, roomy, storeapi.FetchQuery{}).Rows[0].Flaw, "its document has nothing at the path of the payload")
}

func TestSQLite_AHugeRowIsHeldWithoutLoadingIt(t *testing.T) {
	t.Parallel()
	const huge = 64<<20 + 1
	d := newSQLite(t)
	d.create(t, "events", `CREATE TABLE %s (id INTEGER PRIMARY KEY, subject TEXT, payload TEXT, headers TEXT, tries INT, sent INT NOT NULL DEFAULT 0)`, "")
	d.exec(t, `INSERT INTO events (subject, payload, headers) VALUES ('k', zeroblob(?1), NULL), ('l', 'p', zeroblob(?1))`, huge)
	mapping := plainMapping
	mapping.Headers, mapping.Attempts = "headers", "tries"
	s := d.open(t, Config{Table: "events", Mapping: mapping})
	cramp(t, s)
	hold := func(_ context.Context, rows []storeapi.Row) (batch storeapi.Settlement) {
		for _, r := range rows {
			expect(t, "unloaded", r.Unloaded, fmt.Sprint(huge))
			batch.Marks = append(batch.Marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry, Attempts: 1})
		}
		return batch
	}
	ctx := storeapi.WithLimits(t.Context(), storeapi.Limits{RowBytes: 1 << 20})
	f, err := s.Fetch(ctx, storeapi.FetchQuery{Rows: 9})
	must(t, err)
	_, err = s.Settle(ctx, hold(ctx, f.Rows))
	must(t, err)
	reads, err := s.ReadKeys(ctx, []storeapi.Key{{Topic: "t", Key: "k"}, {Topic: "t", Key: "l"}}, 9)
	must(t, err)
	expect(t, "held rows", len(hold(ctx, append(reads[0].Rows, reads[1].Rows...)).Marks), "2")
	if n, err := s.Compete(ctx, storeapi.ClaimQuery{Rows: 9}, hold); n.Rows != 2 || err != nil {
		t.Errorf("claimed %d, %v", n.Rows, err)
	}
}

func TestFetch_TimesFarAway(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", `CREATE TABLE %s (id int PRIMARY KEY, subject text, payload text, sent int NOT NULL DEFAULT 0, at timestamptz, number bigint);
		INSERT INTO %s (id, payload, at, number) VALUES (1, 'past', '0001-01-01Z', 0),
			(2, 'seconds', '294276-12-31Z', 253402300799), (3, 'milliseconds', '9999-12-31Z', 253402300799999), (4, 'later', '3000-01-01Z', 32503680000)`, "SELECT, UPDATE")
	for _, column := range []string{"at", "number"} {
		mapping := plainMapping
		mapping.AvailableAt = column
		s := d.open(t, Config{Table: "events", Mapping: mapping})
		expect(t, column, payloads(fetch(t, s, storeapi.FetchQuery{}).Rows), "[past]")
		if r, err := s.Report(t.Context()); r.ScheduledEvents != 3 || err != nil {
			t.Errorf("%s: %+v, %v", column, r, err)
		}
	}
}

// Measuring a part parses its document again.
func TestFetch_APathIntoAnOrdinaryDocumentIsNotMeasured(t *testing.T) {
	t.Parallel()
	var filler strings.Builder
	for filler.Len() < 50000 {
		filler.WriteString(rand.Text())
	}
	eachKind(t, func(t *testing.T, d *database) {
		sess := d.open(t, deletingTable(t, d)).session.Load()
		d.fill(t, "id, payload", `1, '{"type":"made","filler":"`+filler.String()+`"}'`)
		_, length := sess.reader.Bounded(sess.reader.ValueExpr("payload->type"), query.Projection{MaxBytes: 1 << 20})
		expect(t, "measured length", d.count(t, "SELECT "+length+" FROM "+sess.table.Name+" t"), "0")
	})
}
