package operate_test

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/operate"
)

// The relay and the operator must read the same name and time of a pause in every database.
func TestPause_IsConfirmedByARunningRelay(t *testing.T) {
	on(t, allTables, func(w *world) {
		w.write("orders", "a1")
		w.relay()
		w.awaitPending("[]")
		ok(w.Pause(w.t.Context(), orders, ann))(w)
		older := ok(operate.Confirmation{Outbox: w.Outbox, Within: 4 * time.Minute}.Await(w.t.Context(), orders))(w)
		w.equal("older relays", older, "[]")
	})
}
