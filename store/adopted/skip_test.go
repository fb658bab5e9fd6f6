package adopted

import (
	"database/sql"
	"encoding/json"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/xslices"
)

// blockAll blocks every row that a fetch finds.
func blockAll(t *testing.T, s *Store) {
	t.Helper()
	settle(t, s, storeapi.Settlement{Marks: xslices.Map(fetch(t, s, storeapi.FetchQuery{}).Rows, func(r storeapi.Row) storeapi.Mark {
		return storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldBlocked, Error: "beyond a limit"}
	})})
}

func contentOf(t *testing.T, s *Store, e operate.Event) operate.Content {
	t.Helper()
	c, err := operator(t, s).Backend.Events().Content(t.Context(), e.Ref)
	must(t, err)
	return c
}

func TestSkip_KeepsHeadersBeyondTheLimits(t *testing.T) {
	t.Parallel()
	long, deep := strings.Repeat("x", 1<<20), strings.Repeat("[", 20000)+strings.Repeat("]", 20000)
	eachKind(t, func(t *testing.T, d *database) {
		c := deletingTable(t, d)
		if d.dialect == outbox.MySQL {
			d.exec(t, "ALTER TABLE "+d.table("events")+" MODIFY headers mediumtext")
		}
		d.fill(t, "id, payload, headers", `1, 'p', '{"a":"`+long+`","b":"c"}'`, `2, 'p', '{"a":`+deep+`,"b":"c"}'`)
		s := d.open(t, c)
		check := func(state operate.State) {
			events := list(t, s, state)
			expect(t, "events", len(events), "2")
			for _, e := range events {
				var got map[string]string
				err := json.Unmarshal(contentOf(t, s, e).Headers, &got)
				if want := map[string]string{"1": long, "2": deep}[e.Row]; err != nil || len(got) != 2 || got["a"] != want || got["b"] != "c" {
					t.Errorf("%s row %s: headers %.20q, %v", state, e.Row, got, err)
				}
			}
		}
		blockAll(t, s)
		check(operate.Held)
		expect(t, "skipped", act(t, s, operate.Skip, "1", "2"), "2")
		check(operate.Dead)
	})
}

func TestSkip_RefusesToLoseHeaders(t *testing.T) {
	t.Parallel()
	d := newSQLite(t)
	s := d.open(t, deletingTable(t, d))
	d.fill(t, "id, payload, headers", `1, 'p', '{"a":`+strings.Repeat("[", 2000)+`'`)
	blockAll(t, s)
	err := s.pool.Write(t.Context(), func(tx *sql.Tx) error {
		_, err := operator(t, s).Backend.(sqlops.Backend).Table.Apply(t.Context(), tx, operate.Operation{Action: operate.Skip}, []operate.Ref{list(t, s, operate.Held)[0].Ref})
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "row 1 cannot become a dead letter") || errclass.HintOf(err) == "" {
		t.Errorf("%v, hint %q", err, errclass.HintOf(err))
	}
	expect(t, "rows", d.count(t, "SELECT count(*) FROM events"), "1")
}

// A row that was read with its payload has a digest.
func TestSkip_LeavesALargePayloadOnTheServer(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("x", 1<<19)
	eachKind(t, func(t *testing.T, d *database) {
		s := d.open(t, deletingTable(t, d))
		d.fill(t, "id, payload", "1, '"+long+"'", "2, ''", "3, NULL")
		w := &settlement{session: s.session.Load()}
		for _, r := range fetch(t, s, storeapi.FetchQuery{}).Rows {
			r.Digest = 0
			w.batch.Dead = append(w.batch.Dead, storeapi.Death{Ref: r.Ref, Class: operate.SkippedClass, Cause: "too large"})
		}
		must(t, s.pool.Write(t.Context(), func(tx *sql.Tx) error { return w.run(t.Context(), tx) }))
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
