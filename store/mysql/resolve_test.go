package mysql

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

// askedIDs is how a query finds the ids that it is asked for, as docs/guides/resolve.md has it.
const (
	askedIDs   = "(SELECT id FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT PATH '$')) asked)"
	askedUUIDs = "(SELECT id FROM JSON_TABLE(?, '$[*]' COLUMNS (id CHAR(36) CHARACTER SET ascii PATH '$')) asked)"
)

func TestResolve_BuildsPayloadsAndOnlyReads(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		setup := newSetup(t, d, outbox.Names{})
		s := setup.open(t)
		for _, statement := range []string{
			"INSERT INTO {{outbox}} (topic, `key`, payload) VALUES ('maps', 'a', 'x'), ('maps', 'a', 'y')",
			"CREATE TABLE features (id VARCHAR(20) PRIMARY KEY, version INT)", "INSERT INTO features VALUES ('a', 7)",
			"GRANT SELECT ON features TO " + d.relayUser,
			"CREATE TABLE secrets (id INT)",
		} {
			if _, err := d.db.ExecContext(t.Context(), setup.names.Expand(outbox.MySQL, statement)); err != nil {
				t.Fatalf("%s: %v", statement, err)
			}
		}
		fetched, err := s.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10})
		if err != nil || len(fetched.Rows) != 2 {
			t.Fatalf("fetched %d rows, %v", len(fetched.Rows), err)
		}
		ids := []storeapi.RowID{fetched.Rows[0].ID, fetched.Rows[1].ID}
		resolve := func(ctx context.Context, query string) (last string, err error) {
			_, err = s.Resolve(ctx, setup.names.Expand(outbox.MySQL, query), ids, func(_ storeapi.RowID, p []byte) error { last = string(p); return nil })
			return last, err
		}
		const asked = " FROM {{outbox}} o LEFT JOIN features f ON f.id = o.`key` WHERE o.id IN " + askedIDs
		if got, err := resolve(t.Context(), "SELECT o.id, JSON_OBJECT('why?', f.version)"+asked); strings.ReplaceAll(got, " ", "") != `{"why?":7}` || err != nil {
			t.Errorf("payload %q, %v", got, err)
		}
		for query, want := range map[string][2]string{
			"SELECT o.id" + asked:                                       {"1 columns", "id and payload"},
			"SELECT o.topic, o.payload" + asked:                         {"first column", "integer"},
			"SELECT o.id, f.version" + asked:                            {"second column", "CHAR"},
			"SELECT NULL, o.payload" + asked:                            {"without an id", "outer join"},
			"SELECT id, payload FROM {{outbox}}":                        {"0 parameters", "one ?"},
			"DELETE FROM {{outbox}} WHERE id IN " + askedIDs:            {"READ ONLY", "only read"},
			"SELECT s.id, 'x' FROM secrets s WHERE s.id IN " + askedIDs: {"denied", "SELECT"},
		} {
			if _, err := resolve(t.Context(), query); err == nil || !strings.Contains(err.Error(), want[0]) || !strings.Contains(errclass.HintOf(err), want[1]) {
				t.Errorf("%s: %v (hint: %s)", query, err, errclass.HintOf(err))
			}
		}
		_, err = resolve(t.Context(), "SELECT s.id, 'x' FROM secrets s WHERE s.id IN "+askedIDs)
		if !errclass.IsMisconfigured(err) {
			t.Errorf("a relay would take a missing privilege for an outage: %v", err)
		}
		eventually(t, "the hint for a slow query", func() bool { // on a slow machine the time may be over before it begins
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := resolve(ctx, "SELECT o.id, CAST(SLEEP(300) AS CHAR)"+asked)
			if err == nil {
				t.Fatal("a query outlived its context")
			}
			return strings.Contains(errclass.HintOf(err), "faster")
		})
		if f, err := s.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10}); err != nil || len(f.Rows) != 2 {
			t.Errorf("fetched %d rows after it, %v", len(f.Rows), err)
		}
	})
}

// A team's table has uuids as texts of some spelling, or as bytes.
func TestResolve_UUIDs(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{}).open(t)
		const uuid = "0190a1b2-c3d4-7e5f-8a6b-7c8d9eafb0c1"
		id := storeapi.RowID{Hi: 0x0190a1b2c3d47e5f, Lo: 0x8a6b7c8d9eafb0c1}
		for name, c := range map[string]struct{ typ, value, asked string }{
			"texts": {"CHAR(36)", "'" + uuid + "'", askedUUIDs},
			"other": {"CHAR(36) CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci", "'" + uuid + "'", askedUUIDs},
			"bare":  {"VARCHAR(32) COLLATE utf8mb4_bin", "UPPER(REPLACE('" + uuid + "', '-', ''))", askedUUIDs},
			"bytes": {"BINARY(16)", "UNHEX(REPLACE('" + uuid + "', '-', ''))", strings.Replace(askedUUIDs, "SELECT id", "SELECT UNHEX(REPLACE(id, '-', ''))", 1)},
		} {
			for _, statement := range []string{"CREATE TABLE " + name + " (id " + c.typ + " PRIMARY KEY)", "INSERT INTO " + name + " VALUES (" + c.value + ")", "GRANT SELECT ON " + name + " TO " + d.relayUser} {
				if _, err := d.db.ExecContext(t.Context(), statement); err != nil {
					t.Fatalf("%s: %v", statement, err)
				}
			}
			n := 0
			_, err := s.ResolveUUIDs(t.Context(), "SELECT id, 'x' FROM "+name+" WHERE id IN "+c.asked, []storeapi.RowID{id}, func(got storeapi.RowID, p []byte) error {
				if n++; got != id || string(p) != "x" {
					t.Errorf("%s: row %x with %q", name, got, p)
				}
				return nil
			})
			if err != nil || n != 1 {
				t.Errorf("%s: %d rows, %v", name, n, err)
			}
		}
	})
}

// However many rows there are, the query of docs/guides/resolve.md reads those that it is asked
// for.
func TestResolve_FindsRowsByTheirIndexes(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		fill(t, s, 3000, 100, 10)
		for _, statement := range []string{
			"CREATE TABLE names (id VARCHAR(20) COLLATE utf8mb4_unicode_ci PRIMARY KEY)", "CREATE TABLE numbers (id BIGINT PRIMARY KEY)",
			"INSERT INTO names SELECT id FROM {{outbox}}", "INSERT INTO numbers SELECT id FROM {{outbox}}", "ANALYZE TABLE names, numbers",
		} {
			if _, err := d.db.ExecContext(t.Context(), s.names.Expand(outbox.MySQL, statement)); err != nil {
				t.Fatalf("%s: %v", statement, err)
			}
		}
		const query = "SELECT o.id, o.payload, a.id, b.id FROM {{outbox}} o LEFT JOIN names a ON a.id = CONVERT(o.`key` USING utf8mb4) COLLATE utf8mb4_unicode_ci " +
			"LEFT JOIN numbers b ON b.id = CAST(o.`key` AS SIGNED) WHERE o.id IN " + askedIDs
		for _, step := range s.explain(t, s.names.Expand(outbox.MySQL, strings.Replace(query, "?", "'[1, 2]'", 1))) {
			if len(step["table"]) == 1 && step["type"] != "eq_ref" {
				t.Errorf("%v", step)
			}
		}
	})
}
