package adopted

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// backlog makes a table with rows that are not sent. Its statistics are from before they
// came, or from after.
func backlog(t *testing.T, d *database, rows int, analyzed bool) Config {
	t.Helper()
	d.create(t, "events", `CREATE TABLE %s (id uuid PRIMARY KEY, key text, at timestamptz, payload text, sent_at timestamptz, topic text DEFAULT 'orders')
			WITH (autovacuum_enabled = off);
		CREATE INDEX ON %s (at) WHERE sent_at IS NULL;
		INSERT INTO %s SELECT gen_random_uuid(), n, to_timestamp(-n), '', now() FROM generate_series(1, 1000) n; ANALYZE %s`, "SELECT, UPDATE")
	d.exec(t, fmt.Sprintf(`INSERT INTO %s SELECT gen_random_uuid(), n, to_timestamp(n), '' FROM generate_series(1, %d) n`, d.table("events"), rows))
	if analyzed {
		d.exec(t, "ANALYZE "+d.table("events"))
	}
	c := pruned("events", "")
	c.Mapping.Topic, c.Mapping.Key, c.Mapping.CreatedAt = "topic", "key", "at"
	return c
}

// Else the time to drain a backlog grows with its square.
func TestS22_AFetchReadsTheHeadOfABacklogOnly(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	var half driver.Lanes
	for lane := range 128 {
		half.Add(uint8(lane))
	}
	server := newPostgres(t)
	for _, analyzed := range []bool{true, false} {
		d := server.schema(t)
		c, looks := backlog(t, d, 20_000, analyzed), d.table("looks")
		d.exec(t, "CREATE SEQUENCE "+looks+"; GRANT USAGE ON "+looks+" TO PUBLIC")
		c.Where = "nextval('" + looks + "') <> 0"
		s := d.open(t, c)
		s.fetches.fairness.next = time.Now().Add(time.Hour) // the look for other topics has a budget of its own
		fetch(t, s, storeapi.FetchQuery{})                  // finds out that there is a backlog
		for name, q := range map[string]storeapi.FetchQuery{
			"alone":          {Rows: 500},
			"beside another": {Rows: 500, Lanes: &half, Skip: []storeapi.RowID{storeapi.IntID(1)}, Without: []string{"paused"}},
		} {
			d.exec(t, "ALTER SEQUENCE "+looks+" RESTART")
			rows := len(fetch(t, s, q).Rows)
			if n := d.count(t, "SELECT last_value FROM "+looks); rows != q.Rows || n > 4*q.Rows {
				t.Errorf("analyzed %t, %s: %d rows read to return %d", analyzed, name, n, rows)
			}
		}
		d.exec(t, "ALTER SEQUENCE "+looks+" RESTART")
		rows, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 500}, func(context.Context, []storeapi.Row) storeapi.Settlement { return storeapi.Settlement{} })
		if n := d.count(t, "SELECT last_value FROM "+looks); err != nil || rows.Rows != 500 || n > 4*rows.Rows {
			t.Errorf("analyzed %t: %d rows read to claim %d: %v", analyzed, n, rows.Rows, err)
		}
	}
}

func TestS22_APartialIndexThatHasTheSentRowsIsNotFollowed(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	d.create(t, "events", `CREATE TABLE %s (id uuid PRIMARY KEY, at timestamptz, payload text, sent_at timestamptz, deleted_at timestamptz);
		CREATE INDEX ON %s (at) WHERE deleted_at IS NULL;
		CREATE INDEX ON %s (id) WHERE sent_at IS NULL;
		INSERT INTO %s VALUES (gen_random_uuid(), now(), '')`, "SELECT, UPDATE")
	c := pruned("events", "")
	c.Mapping.CreatedAt, c.Where = "at", "deleted_at IS NULL AND current_setting('enable_sort') = 'on'"
	if n, err := passes[spec.ClaimCompeting](t, d.open(t, c)); n != 1 || err != nil {
		t.Errorf("the claim may not sort, so it reads all that was ever sent: %d rows, %v", n, err)
	}
}

func TestS22_QueriesAreNotCompiled(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	d.exec(t, "ALTER ROLE "+d.role+" SET jit = on")
	const rows = 20_000
	c := backlog(t, d, rows, true)

	st := fetchStatement(t, d.open(t, c), storeapi.FetchQuery{})
	var plan string
	must(t, d.QueryRowContext(t.Context(), fmt.Sprint("EXPLAIN (FORMAT JSON) ", st, " LIMIT ", fewRows+1), st.Args...).Scan(&plan))
	const cheap = `SELECT (($1::text::json -> 0 -> 'Plan' ->> 'Total Cost')::float * 10 < current_setting('jit_above_cost')::float)::int`
	if d.count(t, cheap, plan) == 0 {
		t.Errorf("the look for a few rows is near to being compiled: %s", plan)
	}

	c.Where = "key::int < 100 OR current_setting('jit') = 'off'"
	s := d.open(t, c)
	if n := len(fetch(t, s, storeapi.FetchQuery{Rows: 500}).Rows); n != 500 {
		t.Errorf("fetched %d rows", n)
	}
	if r, err := s.Report(t.Context()); err != nil || r.PendingEvents != rows {
		t.Errorf("reported %d rows: %v", r.PendingEvents, err)
	}
}

// The statistics of a healthy table say that nothing is unsent, also when a burst has come.
func TestS22_RowsOfACompositeKeyAreFoundWithoutAJoin(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := migratedPostgres(t)
	for table, key := range map[string]string{"by_id": "id, at", "by_time": "at, id"} {
		d.create(t, table, `CREATE TABLE %s (id int, at timestamptz, payload text, sent_at timestamptz, PRIMARY KEY (`+key+`));
			CREATE INDEX ON %s (payload, id) WHERE sent_at IS NULL;
			INSERT INTO %s SELECT n, to_timestamp(n), '', now() FROM generate_series(1, 5000) n; ANALYZE %s`, "SELECT, UPDATE")
		c := pruned(table, "")
		c.Mapping.CreatedAt = "at"
		sess := d.open(t, c).session.Load()
		var refs []storeapi.Ref
		for n := range int64(100) {
			refs = append(refs, storeapi.Ref{ID: storeapi.IntID(n + 1), Created: time.Unix(n+1+n%2, 0)}) // every other pair names no row
		}
		st := sess.table.Dialect.NewStmt().Add("SELECT id FROM ", sess.table.Name, " t WHERE ")
		st.Add(sess.table.ID.Among(st, refs))
		ask := func(text string) []string {
			lines, err := sqldialect.Collect(t.Context(), d.DB, text, st.Args, func(scan func(...any) error) (line string, err error) {
				err = scan(&line)
				return line, err
			})
			must(t, err)
			return lines
		}
		if found := ask(st.String()); len(found) != 50 {
			t.Errorf("%s: found %v", table, found)
		}
		if plan := strings.Join(ask("EXPLAIN "+st.String()+" AND "+sess.backlog.Unsent()), "\n"); strings.Contains(plan, "Join") || !strings.Contains(plan, "hashed") {
			t.Errorf("%s:\n%s", table, plan)
		}
	}
}

// recorder keeps the queries that read the table of held rows.
type recorder struct{ queries []pgx.TraceQueryStartData }

func (r *recorder) TraceQueryStart(ctx context.Context, _ *pgx.Conn, q pgx.TraceQueryStartData) context.Context {
	if strings.HasPrefix(q.SQL, "SELECT") && strings.Contains(q.SQL, "postrider_hold") {
		r.queries = append(r.queries, q)
	}
	return ctx
}

func (*recorder) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

type planNode struct {
	Rows    float64 `json:"Actual Rows"`
	Loops   float64 `json:"Actual Loops"`
	Removed float64 `json:"Rows Removed by Filter"`
	Plans   []planNode
}

// most is the largest number of rows that one step has handled.
func (n planNode) most() float64 {
	most := (n.Rows + n.Removed) * n.Loops
	for _, child := range n.Plans {
		most = max(most, child.most())
	}
	return most
}

// By the statistics of a healthy system nothing is unsent and nothing held, so that reading
// all of the one for each of the other seems free.
func TestS22_ABurstOfHeldRowsIsNotComparedEachWithEach(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const burst = 600
	server := newPostgres(t)
	for _, index := range []string{"id", "at", "k, id"} {
		d, seen := server.schema(t), &recorder{}
		d.connect = func(t testing.TB) *sql.DB {
			return openPostgres(t, d.url, func(c *pgx.ConnConfig) { c.Tracer = seen })
		}
		d.create(t, "events", `CREATE TABLE %s (id bigserial PRIMARY KEY, at timestamptz DEFAULT clock_timestamp(), k text, payload text,
				sent_at timestamptz) WITH (autovacuum_enabled = off);
			CREATE INDEX ON %s (`+index+`) WHERE sent_at IS NULL;
			INSERT INTO %s (k, sent_at) SELECT n, now() FROM generate_series(1, 2000) n; ANALYZE %s`, "SELECT, UPDATE")
		hold := d.table("postrider_hold")
		d.exec(t, `ALTER TABLE `+hold+` SET (autovacuum_enabled = off); ANALYZE `+hold)
		c := pruned("events", "")
		c.Mapping.Key = "k"
		s := d.open(t, c)
		d.exec(t, `INSERT INTO `+d.table("events")+` (k) SELECT greatest(n - $1::int / 2, 0) FROM generate_series(1, 2 * $1) n`, burst) // many of key 0

		check := func(what string, err error) {
			t.Helper()
			must(t, err)
			for _, q := range seen.queries {
				var text []byte
				var plans []struct{ Plan planNode }
				must(t, d.QueryRowContext(t.Context(), "EXPLAIN (ANALYZE, TIMING OFF, FORMAT JSON) "+q.SQL, q.Args...).Scan(&text))
				must(t, json.Unmarshal(text, &plans))
				if rows := plans[0].Plan.most(); rows > 10*burst {
					t.Errorf("index on %s: %s handles %.0f rows: %.60s", index, what, rows, q.SQL)
				}
			}
			seen.queries = nil
		}
		fetched, err := s.Fetch(t.Context(), storeapi.FetchQuery{Rows: burst})
		check("the first fetch", err)
		var failed storeapi.Settlement
		for _, row := range fetched.Rows {
			failed.Marks = append(failed.Marks, storeapi.Mark{Ref: row.Ref, Held: storeapi.HeldRetry})
		}
		_, err = s.Settle(t.Context(), failed)
		seen.queries = nil // these run under settings of their own
		check("Settle", err)
		_, err = s.Fetch(t.Context(), storeapi.FetchQuery{Rows: burst})
		check("Fetch", err)
		keys, _, err := s.HeldKeys(t.Context(), storeapi.Key{}, 1)
		check("HeldKeys", err)
		_, err = s.ReadKeys(t.Context(), keys, burst)
		check("ReadKeys", err)
		_, err = s.Keep(t.Context())
		check("Keep", err)
	}
}

// PostgreSQL hashes the list only if it fits into work_mem. Otherwise this fetch takes many minutes.
func TestFetch_PassesOverALongListOfSkippedRows(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const skipped = 128_000
	f := newFlooredTable(t, "time", fmt.Sprintf(`INSERT INTO %%s (payload) SELECT n FROM generate_series(1, %d) n`, skipped+1))
	f.d.connect = func(t testing.TB) *sql.DB {
		return openPostgres(t, f.d.url, func(c *pgx.ConnConfig) { c.RuntimeParams["work_mem"] = "1MB" })
	}
	s, q := f.d.open(t, pruned("events", "")), storeapi.FetchQuery{Rows: 10}
	for id := range int64(skipped) {
		q.Skip = append(q.Skip, storeapi.IntID(id+1))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	got, err := s.Fetch(ctx, q)
	if err != nil || len(got.Rows) != 1 || got.Rows[0].ID != storeapi.IntID(skipped+1) {
		t.Errorf("%d rows, want only the last: %v", len(got.Rows), err)
	}
}
