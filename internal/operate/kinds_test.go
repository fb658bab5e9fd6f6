package operate_test

import (
	"fmt"
	"testing"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
)

func TestOlderEvents_LeavesOutExactlyTheListedKinds(t *testing.T) {
	on(t, ownTables+" mysql mongodb", func(w *world) {
		w.insert(
			outbox.Event{Key: "listed", Topic: "orders", Type: "paid", SchemaVersion: 2},
			outbox.Event{Key: "listed", Topic: "bills"},
			outbox.Event{Key: "listed", Topic: "bills", Type: "$type"},
			outbox.Event{Key: "topic", Topic: "bills", Type: "paid", SchemaVersion: 2},
			outbox.Event{Key: "type", Topic: "bills", Type: "paid"},
			outbox.Event{Key: "version", Topic: "orders", Type: "paid"},
			outbox.Event{Key: "case", Topic: "orders", Type: "Paid", SchemaVersion: 2},
		)
		w.deliver()
		older := func(except []operate.Kind) []operate.Event {
			events, _, err := w.OlderEvents(w.t.Context(), operate.Delivered, nil, except)
			w.check(err)
			return events
		}
		var except []operate.Kind
		for i := range 10_000 {
			except = append(except, operate.Kind{StoredTopic: fmt.Sprint("unused", i)})
		}
		for _, e := range older(nil) {
			if e.Key == "listed" {
				except = append(except, e.Kind())
			}
		}
		var keys []string
		for _, e := range older(except) {
			keys = append(keys, e.Key)
		}
		w.equal("the other events", keys, "[case version type topic]")
	})
}
