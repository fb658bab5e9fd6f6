package operate_test

import (
	"errors"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
)

var orders = operate.Target{Kind: "destination", Name: "orders"}

func (w *world) controls() []storeapi.Control {
	return ok(w.open().Fetch(w.t.Context(), storeapi.FetchQuery{Peek: true, Rows: 1, Bytes: 1}))(w).Paused
}

func TestWaits_EndTheWaitOfARunningRelay(t *testing.T) {
	on(t, allTables, func(w *world) {
		ctx, waits := w.t.Context(), operate.Waits{Outbox: w.Outbox}
		w.check(w.Backend.Writer().RequestProbe(ctx, orders, bob)) // as a killed command leaves it
		w.equal("requests", len(w.controls()), "1")
		w.equal("pauses", len(ok(w.Backend.Monitor().Controls(ctx))(w)), "0")
		w.equal("ended without a wait", ok(waits.End(ctx, orders, ann))(w), "false")
		w.equal("requests", len(w.controls()), "0")

		w.sink.answers.Store("a1", errclass.RetryAfter(errors.New("maintenance"), time.Hour))
		w.write("orders", "a1 a2")
		w.relay()
		w.await("true", func() any { return ok(waits.Exist(ctx, orders))(w) })
		w.sink.answers.Clear()
		w.equal("ended", ok(waits.End(ctx, orders, ann))(w), "true")
		w.await("[a1 a2]", func() any { return w.sink.of("a") })
		w.equal("requests", len(w.controls()), "0")
		entry := ok(w.Audit(ctx, 0, 1))(w)[0]
		w.equal("audit", entry.Action+" "+entry.Detail+" "+entry.Reason, `resume destination "orders" ticket 17`)
	})
}
