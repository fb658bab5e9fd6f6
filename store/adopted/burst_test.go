package adopted

import (
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/sqldialect"
	"github.com/postrider/postrider/relay"
)

// The statistics of a healthy table say that nothing is unsent, also when a burst has come.
func TestS22_RowsOfACompositeKeyAreFoundWithoutAJoin(t *testing.T) {
	t.Parallel()
	d := newPostgres(t).schema(t)
	for table, key := range map[string]string{"by_id": "id, at", "by_time": "at, id"} {
		d.create(t, table, `CREATE TABLE %s (id int, at timestamptz, payload text, sent_at timestamptz, PRIMARY KEY (`+key+`));
			CREATE INDEX ON %s (payload, id) WHERE sent_at IS NULL;
			INSERT INTO %s SELECT n, to_timestamp(n), '', now() FROM generate_series(1, 5000) n; ANALYZE %s`, "SELECT, UPDATE")
		c := pruned(table, "")
		c.Mapping.CreatedAt = "at"
		sh := d.open(t, c).shape.Load()
		var refs []relay.Ref
		for n := range int64(100) {
			refs = append(refs, relay.Ref{ID: relay.IntID(n + 1), Created: time.Unix(n+1+n%2, 0)}) // every other pair names no row
		}
		st := (&stmt{d: sh.s.d}).add("SELECT id FROM ", sh.name, " t WHERE ")
		st.add(sh.id.among(st, refs))
		ask := func(text string) []string {
			lines, err := sqldialect.Collect(t.Context(), d.DB, text, st.args, func(scan func(...any) error) (line string, err error) {
				err = scan(&line)
				return line, err
			})
			must(t, err)
			return lines
		}
		if found := ask(st.String()); len(found) != 50 {
			t.Errorf("%s: found %v", table, found)
		}
		if plan := strings.Join(ask("EXPLAIN "+st.String()+" AND "+sh.unsent()), "\n"); strings.Contains(plan, "Join") || !strings.Contains(plan, "hashed") {
			t.Errorf("%s:\n%s", table, plan)
		}
	}
}
