package capture_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

func operated(d capturetest.Database) operate.Outbox {
	return operate.New(sqlops.New(d.SQL, d.Dialect(), outbox.Names{Prefix: "postrider"}.WithDefaults(d.Dialect())), false)
}

// act runs an operation on the events of a key or of some rows, and dates it far back.
func act(t *testing.T, d capturetest.Database, a operate.Action, key string, rows ...int) {
	t.Helper()
	ctx, o, by := t.Context(), operated(d), operate.Actor{Name: "test"}
	now, err := o.Now(ctx)
	testutil.Must(t, err)
	f := operate.Filter{Key: key, Until: now}
	for _, n := range rows {
		testutil.Must(t, f.AddID(uuidOf(n)))
	}
	plan, err := o.Plan(ctx, a, f)
	testutil.Must(t, err)
	op, err := o.Start(ctx, plan, by)
	testutil.Must(t, err)
	_, err = o.Run(ctx, op.ID, by, operate.Pace{})
	testutil.Must(t, err)
	d.Exec("UPDATE postrider_operation SET updated_at = '2020-01-01'")
}

func generations(t *testing.T, d capturetest.Database) (all []int) {
	t.Helper()
	testutil.Must(t, operated(d).Walk(t.Context(), operate.Pending, operate.Filter{}, func(e operate.Event) bool {
		all = append(all, e.Generation)
		return true
	}))
	return all
}

// miss inserts rows as if they had fired no trigger.
func miss(d capturetest.Database, key string, n int) {
	insertRows(d, key, n, n)
	d.Exec("DELETE FROM postrider WHERE event_id = '" + uuidOf(n) + "'")
}

func fillEvents(t *testing.T, d capturetest.Database, where string) (filled capture.Filled, _ error) {
	b, err := d.Coverage().NewBackfill(t.Context(), []config.Capture{events()}, []string{"events"})
	testutil.Must(t, err)
	b.Where = where
	err = b.Run(t.Context(), func(f capture.Filled) { filled = f })
	return filled, err
}

func TestBackfill_GivesEachRepeatANewGeneration(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		numberedTable(t, d)
		miss(d, "a", 1)
		insertRows(d, "a", 2, 2)
		settle(d, "delivered", 2)
		d.Exec("UPDATE postrider_delivered SET generation = 2")
		miss(d, "b", 3)
		f, err := fillEvents(t, d, "")
		if got := fmt.Sprint(generations(t, d)); err != nil || got != "[0 3 0]" || f.Overtaken != 1 {
			t.Fatalf("generations %s after %+v, %v", got, f, err)
		}
		d.Exec("DELETE FROM postrider; DELETE FROM postrider_delivered") // only the broker remembers them now
		_, err = fillEvents(t, d, "")
		if got := generations(t, d); err != nil || got[1] <= 3 {
			t.Errorf("generations %v of the second backfill, %v", got, err)
		}
	})
}

func TestBackfill_SendsNothingThatAnOperatorHasRemoved(t *testing.T) {
	for name, id := range map[string]string{"with a primary key": "id char(36) PRIMARY KEY", "without": "id char(36)"} {
		t.Run(name, func(t *testing.T) {
			if name == "without" {
				tier.Full(t)
			}
			onEach(t, func(t *testing.T, d capturetest.Database) {
				d.Exec("CREATE TABLE events (" + id + ", t text, k text, p text, created_at timestamp(6) DEFAULT CURRENT_TIMESTAMP(6))")
				rollOut(t, d, events())
				miss(d, "erased", 1) // as if its event had expired
				miss(d, "discarded", 2)
				miss(d, "emptied", 3)
				for i, key := range []string{"erased", "discarded", "emptied"} {
					insertRows(d, key, 4+i, 4+i)
				}
				settle(d, "delivered", 4)
				settle(d, "delivered", 6)
				act(t, d, operate.Prune, "erased")
				act(t, d, operate.Cancel, "", 5)
				act(t, d, operate.Discard, "", 5)
				act(t, d, operate.Erase, "", 6)
				miss(d, "erased", 7) // the key is in use again
				f, err := fillEvents(t, d, "")
				if err != nil || f.Removed != 4 || f.Stale != 1 {
					t.Errorf("%+v, %v", f, err)
				}
				wantWaiting(t, d, 2, 3, 7)

				d.Exec("DELETE FROM postrider_operation_item") // the previous release keeps no such lists
				_, err = fillEvents(t, d, "")
				if !strings.Contains(relay.HintOf(err), "--where") {
					t.Errorf("without the list of an erased key: %v", err)
				}
				miss(d, "erased", 8)
				_, err = fillEvents(t, d, "p = '8'")
				testutil.Must(t, err)
				wantWaiting(t, d, 2, 3, 7, 8)
			})
		})
	}
}
