package adopted

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/relay"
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
	t.Parallel()
	var half relay.Lanes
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
		s.others.next = time.Now().Add(time.Hour) // the look for other topics has a budget of its own
		fetch(t, s, relay.FetchQuery{})           // finds out that there is a backlog
		for name, q := range map[string]relay.FetchQuery{
			"alone":          {Rows: 500},
			"beside another": {Rows: 500, Lanes: &half, Skip: []relay.RowID{relay.IntID(1)}, Without: []string{"paused"}},
		} {
			d.exec(t, "ALTER SEQUENCE "+looks+" RESTART")
			rows := len(fetch(t, s, q).Rows)
			if n := d.count(t, "SELECT last_value FROM "+looks); rows != q.Rows || n > 4*q.Rows {
				t.Errorf("analyzed %t, %s: %d rows read to return %d", analyzed, name, n, rows)
			}
		}
		d.exec(t, "ALTER SEQUENCE "+looks+" RESTART")
		rows, err := s.Compete(t.Context(), 500, nil, func(context.Context, []relay.Row) relay.Settlement { return relay.Settlement{} })
		if n := d.count(t, "SELECT last_value FROM "+looks); err != nil || rows != 500 || n > 4*rows {
			t.Errorf("analyzed %t: %d rows read to claim %d: %v", analyzed, n, rows, err)
		}
	}
}

func TestS22_APartialIndexThatHasTheSentRowsIsNotFollowed(t *testing.T) {
	t.Parallel()
	d := newPostgres(t).schema(t)
	d.create(t, "events", `CREATE TABLE %s (id uuid PRIMARY KEY, at timestamptz, payload text, sent_at timestamptz, deleted_at timestamptz);
		CREATE INDEX ON %s (at) WHERE deleted_at IS NULL;
		CREATE INDEX ON %s (id) WHERE sent_at IS NULL;
		INSERT INTO %s VALUES (gen_random_uuid(), now(), '')`, "SELECT, UPDATE")
	c := pruned("events", "")
	c.Mapping.CreatedAt, c.Where = "at", "deleted_at IS NULL AND current_setting('enable_sort') = 'on'"
	if n, err := passes[relay.ClaimCompeting](t, d.open(t, c)); n != 1 || err != nil {
		t.Errorf("the claim may not sort, so it reads all that was ever sent: %d rows, %v", n, err)
	}
}

func TestS22_QueriesAreNotCompiled(t *testing.T) {
	t.Parallel()
	d := newPostgres(t).schema(t)
	d.exec(t, "ALTER ROLE "+d.role+" SET jit = on")
	const rows = 20_000
	c := backlog(t, d, rows, true)

	st := fetchStatement(t, d.open(t, c), relay.FetchQuery{})
	var plan string
	must(t, d.QueryRowContext(t.Context(), fmt.Sprint("EXPLAIN (FORMAT JSON) ", st, " LIMIT ", fewRows+1), st.args...).Scan(&plan))
	const cheap = `SELECT (($1::text::json -> 0 -> 'Plan' ->> 'Total Cost')::float * 10 < current_setting('jit_above_cost')::float)::int`
	if d.count(t, cheap, plan) == 0 {
		t.Errorf("the look for a few rows is near to being compiled: %s", plan)
	}

	c.Where = "key::int < 100 OR current_setting('jit') = 'off'"
	s := d.open(t, c)
	if n := len(fetch(t, s, relay.FetchQuery{Rows: 500}).Rows); n != 500 {
		t.Errorf("fetched %d rows", n)
	}
	if r, err := s.Report(t.Context()); err != nil || r.PendingEvents != rows {
		t.Errorf("reported %d rows: %v", r.PendingEvents, err)
	}
}
