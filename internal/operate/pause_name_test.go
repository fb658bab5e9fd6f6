package operate_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
)

func (w *world) doubts(topic string, routes ...string) bool {
	return operate.NameCheck{Outbox: w.Outbox, Topics: routes}.Warning(w.t.Context(), operate.TopicTarget(topic, "")) != ""
}

func TestNameCheck_WarnsOfATopicWithoutEventOrRoute(t *testing.T) {
	on(t, allTables, func(w *world) {
		w.equal("without history or routes", w.doubts("ordres"), "true")
		w.equal("without history, beside a route for all", w.doubts("ordres", "orders", "*"), "true")
		w.equal("beside a pattern", w.doubts("pay ", "pay*"), "true")
		w.equal("named by a route", w.doubts("pay", "pay"), "false")
		w.equal("without a route", w.doubts("ordres", "orders"), "true")
		w.write("orders", "a1")
		w.deliver()
		w.write("mails", "b1")
		w.bury()
		w.write("bills", "c1")
		for topic, want := range map[string]bool{"orders": false, "mails": false, "bills": false, "stock.eu": true, "ordres": true} {
			w.equal(topic, w.doubts(topic, "stock.*", "*"), fmt.Sprint(want))
		}
	})
}

func TestNameCheck_DoesNotGuessAtEventsThatItLeavesUnread(t *testing.T) {
	on(t, "memory", func(w *world) {
		w.write("orders", "a1")
		w.deliver()
		w.write("rare", "b1")
		w.memory.Insert(slices.Repeat([]storeapi.Row{{Key: storeapi.Key{Topic: "orders"}}}, 10_001)...)
		w.equal("beside a route for all", fmt.Sprint(w.doubts("rare", "*"), w.doubts("ordres", "*")), "false false")
		w.equal("without a route", w.doubts("ordres", "orders", "rare"), "true")
	})
}
