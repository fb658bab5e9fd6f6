package adopted

import (
	"context"
	"database/sql"
	"encoding/json"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/relay"
)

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
		fetched, err := s.Fetch(t.Context(), relay.FetchQuery{Rows: burst})
		check("the first fetch", err)
		var failed relay.Settlement
		for _, row := range fetched.Rows {
			failed.Marks = append(failed.Marks, relay.Mark{Ref: row.Ref, Held: relay.HeldRetry})
		}
		_, err = s.Settle(t.Context(), failed)
		seen.queries = nil // these run under settings of their own
		check("Settle", err)
		_, err = s.Fetch(t.Context(), relay.FetchQuery{Rows: burst})
		check("Fetch", err)
		keys, _, err := s.HeldKeys(t.Context(), relay.Key{}, 1)
		check("HeldKeys", err)
		_, err = s.ReadKeys(t.Context(), keys, burst)
		check("ReadKeys", err)
		_, err = s.Keep(t.Context())
		check("Keep", err)
	}
}
