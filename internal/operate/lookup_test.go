package operate_test

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// idMadeAt is a UUID of version 7 from a writer whose clock shows the given time.
func idMadeAt(t time.Time) outbox.ID {
	id := outbox.NewID()
	binary.BigEndian.PutUint64(id[:8], uint64(t.UnixMilli())<<16|0x7000)
	return id
}

func (w *world) find(id string) []inspect.Event {
	w.t.Helper()
	return ok(inspect.Outbox{Backend: w.Backend}.Find(w.t.Context(), id))(w)
}

func TestLookUp_FindsEventsWhateverTimeTheirIDsHave(t *testing.T) {
	on(t, ownTables, func(w *world) {
		random := outbox.NewID()
		random[6] = 0x40
		ahead := idMadeAt(time.Now().Add(24 * time.Hour))
		ids := []outbox.ID{ahead, outbox.NewID(), idMadeAt(time.Now().Add(-24 * time.Hour)), idMadeAt(time.UnixMilli(1 << 47)), random}
		for i, id := range ids {
			w.exec(fmt.Sprintf("INSERT INTO outbox (event_id, topic, key, type) VALUES ('%s', 'orders', 'a', 't%d')", id, i))
			w.deliver()
		}
		search := func() {
			for i, id := range ids {
				w.equal("by event id", w.list(operate.Delivered, operate.Filter{EventIDs: []outbox.ID{id}}), fmt.Sprintf("[a%d]", i))
				w.equal("by row", w.list(operate.Delivered, operate.Filter{Rows: []int64{int64(i + 1)}}), fmt.Sprintf("[a%d]", i))
				w.equal("entries", []int{len(w.find(id.String())), len(w.find(fmt.Sprint(i + 1)))}, "[1 1]")
			}
			w.equal("several", w.newest(operate.Delivered, operate.Filter{EventIDs: ids[:3]}), "[a2 a1 a0]")
			w.equal("unknown", len(w.find(outbox.NewID().String())), "0")
		}
		search()
		if w.Dialect == outbox.Postgres {
			w.exec("DROP INDEX outbox_lookup_3")
			search()
		}
		w.do(operate.Replay, operate.Filter{EventIDs: []outbox.ID{ahead}}, 1)
	})
}

func TestLookUp_APageSpansTheRecentAndTheOlderHistory(t *testing.T) {
	on(t, "sqlite", func(w *world) {
		var named operate.Filter
		for i := range 5 {
			id := outbox.NewID()
			named.EventIDs = append(named.EventIDs, id)
			w.exec(fmt.Sprintf("INSERT INTO outbox (event_id, topic, key, type) VALUES ('%s', 'orders', 'a', 't%d')", id, i))
		}
		w.deliver()
		w.exec("UPDATE outbox_delivered SET delivered_at = delivered_at - 3600000 WHERE id <= 2")
		w.equal("events", w.newest(operate.Delivered, named), "[a4 a3 a2 a1 a0]")
	})
}

func TestLookUp_ReadsLittleOfALargeHistory(t *testing.T) {
	tier.Full(t)
	on(t, "postgres", func(w *world) {
		const rows = 40_000
		id := outbox.NewID()
		w.exec(fmt.Sprintf(`INSERT INTO outbox_delivered (slot, delivered_at, id, event_id, generation, topic, key, payload, content_type, created_at, queued_at, attempts)
			SELECT n / 5001, now() - (%[1]d - n) * interval '2s', n, CASE n WHEN %[1]d THEN '%[2]s' ELSE md5(n::text)::uuid END,
				0, 't', '', repeat('x', 200)::bytea, '', now(), now(), 0
			FROM generate_series(1, %[1]d) n`, rows, id))
		w.exec("SELECT brin_summarize_new_values(oid) FROM pg_class WHERE relname LIKE 'outbox_lookup%'")
		readsLittle := func(f operate.Filter) {
			w.t.Helper()
			text := w.PageQuery(operate.Search{State: operate.Pending, Filter: f})
			text, _, _ = strings.Cut(text, " ORDER BY")
			_, where, _ := strings.Cut(text, " WHERE ")
			w.check(w.LookUp(w.t.Context(), f, func(q sqldialect.Conn, condition string) (bool, error) {
				var plan string
				query := "EXPLAIN (ANALYZE, FORMAT YAML) SELECT * FROM outbox_delivered WHERE " + where + " AND " + condition + " ORDER BY delivered_at, id LIMIT 51"
				err := q.QueryRowContext(w.t.Context(), query).Scan(&plan)
				passed := 0
				for line := range strings.Lines(plan) {
					if _, count, is := strings.Cut(line, ": "); is && strings.Contains(line, "Rows Removed by") {
						passed += ok(strconv.Atoi(strings.TrimSpace(count)))(w)
					}
				}
				if passed > rows/20 || strings.Contains(plan, "Seq Scan") {
					w.t.Errorf("%s: passed over %d rows: %s", f, passed, plan)
				}
				return true, err
			}))
		}
		old := ok(outbox.ParseID(w.find("7")[0].EventID))(w)
		for range 2 { // without statistics, and with them
			readsLittle(operate.Filter{EventIDs: []outbox.ID{old}})
			readsLittle(operate.Filter{Rows: []int64{7}})
			readsLittle(operate.Filter{EventIDs: []outbox.ID{old, id}, Rows: []int64{9000}})
			w.exec("ANALYZE outbox_delivered")
		}
		for slot := range 8 {
			w.exec(fmt.Sprint("DROP INDEX outbox_lookup_", slot))
		}
		readsLittle(operate.Filter{EventIDs: []outbox.ID{id}})
	})
}

// A topic selects its copies too, which must not cost "retry" and "skip" their index.
func TestLookUp_FindsTheHeldEventsOfAKeyByTheirIndex(t *testing.T) {
	on(t, "sqlite", func(w *world) {
		text := w.PageQuery(operate.Search{State: operate.Held, Filter: operate.Filter{Topic: "t", Key: "k"}, Limit: 50})
		var unused int
		var step string
		w.check(w.DB.QueryRowContext(w.t.Context(), "EXPLAIN QUERY PLAN "+text, "t", naming.CopyTopic("t", "%"), "k").Scan(&unused, &unused, &unused, &step))
		if !strings.Contains(step, "outbox_held (topic=? AND key=?)") {
			w.t.Error(step)
		}
	})
}
