package adopted

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestMySQL_SortsNoDocument(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := mysqlOn(t, testenv.MySQL(t))
	for name, m := range map[string]Mapping{
		"marked":             {ID: "id", Sent: Sent{Column: "sent"}},
		"numbered by time":   {ID: "n", Order: OrderCreated, Sent: Sent{Column: "sent"}},
		"deleted":            {ID: "id", Sent: Sent{As: SentDelete}},
		"read-only":          {ID: "id", Sent: Sent{As: SentCursor}, Start: Start{From: StartBeginning}},
		"read-only, counted": {ID: "id", OrderBy: "place", Sent: Sent{As: SentCursor}, Start: Start{From: StartBeginning}},
	} {
		t.Run(name, func(t *testing.T) {
			d.exec(t, "DROP TABLE IF EXISTS events; DELETE FROM postrider_progress; DELETE FROM postrider_tracked; DELETE FROM postrider_hold; DELETE FROM postrider_relay")
			d.create(t, "events", "CREATE TABLE %s (id char(36) PRIMARY KEY, n int NOT NULL UNIQUE, place int, payload json, at datetime(6), sent datetime(6))", "SELECT, UPDATE, DELETE")
			for n := 1; n <= 3; n++ {
				d.fill(t, "id, n, place, payload, at", fmt.Sprintf("UUID(), %d, %[1]d, JSON_OBJECT('k', 'a', 'n', %[1]d, 'pad', REPEAT('x', 400000)), NOW(6)", n))
			}
			d.fill(t, "id, n, place, payload, at", "UUID(), 4, 4, NULL, NOW(6)") // it has no topic, so it is left out
			m.Topic, m.Key, m.Type, m.Payload, m.CreatedAt = "payload->k", "{payload->k}!", "payload->n", "payload", "at"
			s := d.open(t, Config{Table: "events", Mapping: m})
			join(t, s)
			rows := fetch(t, s, storeapi.FetchQuery{}).Rows
			if len(rows) != 3 || rows[0].Type+rows[1].Type+rows[2].Type != "123" {
				t.Fatalf("fetched %d rows, or in another order", len(rows))
			}
			_, err := s.Report(t.Context())
			must(t, err)
			settle(t, s, storeapi.Settlement{Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldBlocked}, {Ref: rows[1].Ref, Held: storeapi.HeldBehind}}})
			expect(t, "retried", act(t, s, operate.Retry), "1")
			reads, err := s.ReadKeys(t.Context(), []storeapi.Key{rows[0].Key}, 10)
			must(t, err)
			settle(t, s, storeapi.Settlement{Delivered: refs(reads[0].Rows)})
			expect(t, "the rest", len(deliver(t, s)), "1")
			housekeep(t, d, s)
			name := func(r storeapi.Row) string { return cmp.Or(r.Identity, r.EventID.String()) }
			expect(t, "replayed", act(t, s, operate.Replay, name(rows[0]), name(rows[1])), "2")
			expect(t, "sent again", len(deliver(t, s)), "2")
		})
	}
}
