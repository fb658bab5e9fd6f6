package adopted

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay"
)

// A row that was read with its payload has a digest.
func TestSkip_LeavesALargePayloadOnTheServer(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 1<<19)
	eachKind(t, func(t *testing.T, d *database) {
		s := d.open(t, deletingTable(t, d))
		d.fill(t, "id, payload", "1, '"+long+"'", "2, ''", "3, NULL")
		w := &settling{shape: s.shape.Load()}
		for _, r := range fetch(t, s, relay.FetchQuery{}).Rows {
			r.Digest = 0
			w.batch.Dead = append(w.batch.Dead, relay.Death{Ref: r.Ref, Class: operate.SkippedClass, Cause: "too large"})
		}
		must(t, s.write(t.Context(), func(tx *sql.Tx) error { return w.run(t.Context(), tx) }))
		if w.find(w.batch.Dead[0].Ref).Digest != 0 {
			t.Error("the payload was loaded")
		}
		dead := list(t, s, operate.Dead)
		expect(t, "dead letters", len(dead), "3")
		for _, e := range dead {
			if got := contentOf(t, s, e).Payload; string(got) != map[string]string{"1": long}[e.Row] {
				t.Errorf("row %s: %d bytes", e.Row, len(got))
			}
		}
		expect(t, "tombstones", d.count(t, "SELECT count(*) FROM "+d.table("postrider_dead")+" WHERE payload IS NULL"), "1")
	})
}
