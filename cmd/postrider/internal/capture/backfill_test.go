package capture_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

func newBackfill(t *testing.T, d capturetest.Database, entry config.Capture) *capture.Backfill {
	t.Helper()
	b, err := d.Coverage().NewBackfill(t.Context(), []config.Capture{entry}, nil)
	testutil.Must(t, err)
	return b
}

func backfill(t *testing.T, d capturetest.Database, entry config.Capture, change func(*capture.Backfill)) (all []capture.Filled) {
	t.Helper()
	b := newBackfill(t, d, entry)
	if change != nil {
		change(b)
	}
	testutil.Must(t, b.Run(t.Context(), func(f capture.Filled) { all = append(all, f) }))
	return all
}

// uuidOf scatters the ids, so that their order is not that of the rows.
func uuidOf(n int) string { return fmt.Sprintf("%08x-0000-4000-8000-%012d", uint32(n)*2654435761, n) }

// insertRows inserts the rows from one number to another, whose topic is t and whose payload is their number.
func insertRows(d capturetest.Database, key string, from, to int) {
	var rows []string
	for n := from; n <= to; n++ {
		rows = append(rows, fmt.Sprintf("('%s', 't', '%s', '%d')", uuidOf(n), key, n))
	}
	d.Exec("INSERT INTO events (id, t, k, p) VALUES " + strings.Join(rows, ", "))
}

// waiting returns the numbers of the rows whose events are in the outbox, in its order.
func waiting(t *testing.T, d capturetest.Database) (numbers []int) {
	t.Helper()
	all, err := d.Newest(t.Context(), 1<<20)
	testutil.Must(t, err)
	for _, e := range all {
		var n int
		if _, err := fmt.Sscanf(e.Identity[24:], "%d", &n); err != nil || e.Identity != uuidOf(n) {
			t.Fatalf("event %s has lost its id", e.Identity)
		}
		numbers = append(numbers, n)
	}
	return numbers
}

func wantWaiting(t *testing.T, d capturetest.Database, want ...int) {
	t.Helper()
	if got := waiting(t, d); !slices.Equal(got, want) {
		t.Fatalf("the outbox has %.200s, want %.200s", fmt.Sprint(got), fmt.Sprint(want))
	}
}

// settle moves the event of a row to the history or to the dead letters.
func settle(d capturetest.Database, to string, n int) {
	const shared = "id, event_id, generation, topic, payload, content_type, headers, created_at, queued_at, attempts, "
	key, columns, values := "`key`", "delivered_at", "queued_at"
	if d.Dialect() == outbox.Postgres {
		key, columns, values = "key", "delivered_at, slot", "queued_at, 0"
	}
	if to == "dead" {
		columns, values = "cause_class, cause", "'cancelled', ''"
	}
	d.Exec(fmt.Sprintf("INSERT INTO postrider_%s (%s, %s) SELECT %[2]s, %[4]s FROM postrider WHERE event_id = '%[5]s'; DELETE FROM postrider WHERE event_id = '%[5]s'",
		to, shared+key, columns, values, uuidOf(n)))
}

// numberedTable has a random primary key. In PostgreSQL, no column gives the order of its rows.
func numberedTable(t *testing.T, d capturetest.Database) {
	columns := ", n serial"
	if d.Dialect() == outbox.Postgres {
		columns = ""
	}
	d.Exec("CREATE TABLE events (id char(36) PRIMARY KEY, t text, k text, p text" + columns + ")")
	rollOut(t, d, events())
}

func TestBackfill_KeepsIDsAndTheOrderOfEachKey(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		numberedTable(t, d)
		insertRows(d, "a", 1, 2)
		settle(d, "delivered", 1)
		dropTriggers(t, d)
		insertRows(d, "a", 3, 4)
		insertRows(d, "b", 5, 5)
		if err := newBackfill(t, d, events()).Run(t.Context(), nil); !strings.Contains(relay.HintOf(err), "capture install") {
			t.Fatalf("without a trigger: %v", err)
		}
		rollOut(t, d, events())
		insertRows(d, "a", 6, 8)
		insertRows(d, "c", 9, 9)
		insertRows(d, "b", 10, 11)
		settle(d, "delivered", 6)
		settle(d, "dead", 7)
		d.Exec("DELETE FROM events WHERE p = '11'") // its event has to stay, and so has the one before it

		testutil.Must(t, newBackfill(t, d, events()).Preview(t.Context(), func(f capture.Filled) {
			if f.Rows != 10 || f.Missed != 3 || f.Later != 3 || f.Sample[0] != uuidOf(3) {
				t.Errorf("the preview is %+v", f)
			}
		}))
		wantWaiting(t, d, 2, 8, 9, 10, 11)
		wantHealth(t, d, 0, 1, events())

		backfill(t, d, events(), nil)
		wantWaiting(t, d, 2, 9, 10, 11, 3, 4, 5, 6, 8, 10)
		wantHealth(t, d, 0, 0, events())
	})
}

func TestBackfill_CopiesManyChunksInOrder(t *testing.T) {
	tier.Full(t)
	onEach(t, func(t *testing.T, d capturetest.Database) {
		const rows = 10_000
		numberedTable(t, d)
		dropTriggers(t, d)
		insertRows(d, "a", 1, rows)
		rollOut(t, d, events())
		backfill(t, d, events(), nil)
		if got := waiting(t, d); len(got) != rows || !slices.IsSorted(got) {
			t.Errorf("%d events, in order: %t", len(got), slices.IsSorted(got))
		}
	})
}

// stopAt is a context that ends when it is asked for the nth time, which the drivers do before each statement.
type stopAt struct {
	context.Context //nolint:containedctx // it is one
	stop            func()
	left            chan struct{}
}

func (c stopAt) Done() <-chan struct{} {
	select {
	case <-c.left:
	default:
		c.stop()
	}
	return c.Context.Done()
}

func TestBackfill_StoppedAtAnyStepLosesNothing(t *testing.T) {
	tier.Full(t)
	onEach(t, func(t *testing.T, d capturetest.Database) {
		numberedTable(t, d)
		for steps, finished := 0, false; !finished; steps++ {
			if h, err := d.Coverage().Health(t.Context(), []config.Capture{events()}); err != nil || len(h.Missed) == 0 {
				d.Exec("DELETE FROM events; DELETE FROM postrider")
				dropTriggers(t, d)
				insertRows(d, "a", 1, 2)
				rollOut(t, d, events())
				insertRows(d, "a", 3, 3)
			}
			ctx, stop := context.WithCancel(t.Context())
			left := make(chan struct{}, steps)
			for range steps {
				left <- struct{}{}
			}
			err := newBackfill(t, d, events()).Run(stopAt{ctx, stop, left}, func(capture.Filled) {})
			finished = ctx.Err() == nil
			if stop(); finished {
				testutil.Must(t, err)
			}
			d.Exec("UPDATE postrider_tracked SET place = place") // waits for a commit that is still under way
			h, healthErr := d.Coverage().Health(t.Context(), []config.Capture{events()})
			if testutil.Must(t, healthErr); err == nil || len(h.Missed) == 0 {
				wantWaiting(t, d, 1, 2, 3)
			} else {
				wantWaiting(t, d, 3)
			}
		}
	})
}

func TestBackfill_AsksForAnOrderThatItCannotKnow(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "mariadb")
	d.Exec("CREATE TABLE events (id char(36), t varchar(9) CHARACTER SET latin1, k text, p text, PRIMARY KEY (t, id))")
	rollOut(t, d, events())
	dropTriggers(t, d)
	insertRows(d, "a", 1, 4)
	rollOut(t, d, events())
	if err := newBackfill(t, d, events()).Run(t.Context(), nil); !strings.Contains(relay.HintOf(err), "--order-by") {
		t.Fatalf("got %v", err)
	}
	backfill(t, d, events(), func(b *capture.Backfill) { b.OrderBy, b.Where = "p", "p > '2' -- a comment" })
	wantWaiting(t, d, 3, 4)
	wantHealth(t, d, 0, 1, events()) // the condition may have left out missed rows
	d.Exec("ALTER TABLE events DROP PRIMARY KEY")
	backfill(t, d, events(), func(b *capture.Backfill) { b.OrderBy = "p" })
	wantWaiting(t, d, 1, 2, 3, 4)
}

func TestBackfill_LeavesAGapOpenThatIsRecordedMeanwhile(t *testing.T) {
	tier.Full(t)
	onEach(t, func(t *testing.T, d capturetest.Database) {
		numberedTable(t, d)
		miss := func(n int) {
			dropTriggers(t, d)
			insertRows(d, "a", n, n)
			rollOut(t, d, events())
		}
		miss(1)
		backfill(t, d, events(), func(*capture.Backfill) { miss(2) })
		wantHealth(t, d, 0, 1, events())
	})
}

func TestBackfill_ForgetsOnlyTheMissesThatItHasSent(t *testing.T) {
	t.Parallel()
	for _, server := range []string{"mariadb", "mysql"} {
		for column, renamed := range map[string]config.Capture{
			"k":  {Table: "events", ID: "id", Topic: "t", Key: "renamed", Payload: "p"},
			"id": {Table: "events", ID: "renamed", Topic: "t", Key: "k", Payload: "p"},
		} {
			t.Run(server+"/"+column, func(t *testing.T) {
				t.Parallel()
				d := capturetest.Open(t, server)
				numberedTable(t, d)
				miss := func(first, second int) {
					rollOut(t, d, events())
					d.Exec("ALTER TABLE events RENAME COLUMN " + column + " TO renamed")
					d.Exec("INSERT INTO events VALUES (?, 't', 'a', 'first', NULL), (?, 't', 'a', 'second', NULL)", uuidOf(first), uuidOf(second))
					rollOut(t, d, renamed)
				}
				miss(1, 2)
				backfill(t, d, renamed, nil)
				wantWaiting(t, d, 1, 2)
				wantHealth(t, d, 0, 0, renamed)

				d.Exec("DELETE FROM events; ALTER TABLE events RENAME COLUMN renamed TO " + column)
				miss(3, 4)
				d.Exec("DELETE FROM events WHERE p = 'first'")
				filled := backfill(t, d, renamed, nil)
				wantWaiting(t, d, 1, 2, 4)
				if h, err := d.Coverage().Health(t.Context(), []config.Capture{renamed}); err != nil || len(h.Misfits) != 1 || filled[0].Gone != 1 {
					t.Errorf("with a deleted row: %+v, %v, %v", filled, h.Misfits, err)
				}
				testutil.Must(t, newBackfill(t, d, renamed).Dismiss(t.Context()))
				wantHealth(t, d, 0, 0, renamed)
			})
		}
	}
}

func TestBackfill_KeepsAWaitingEventWhoseRowWasUpdated(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		numberedTable(t, d)
		dropTriggers(t, d)
		insertRows(d, "a", 1, 1)
		rollOut(t, d, events())
		insertRows(d, "a", 2, 3)
		d.Exec("UPDATE events SET p = 'erased' WHERE p = '2'")
		backfill(t, d, events(), func(b *capture.Backfill) { b.OrderBy = "right(id, 1)" })
		wantWaiting(t, d, 2, 1, 2, 3)
		if first := captured(t, d, 4)[0]; string(first.Payload) != "2" {
			t.Errorf("the event has the payload %q", first.Payload)
		}
	})
}

func TestBackfill_TakesNoOtherRowForADeletedOne(t *testing.T) {
	t.Parallel()
	for _, server := range []string{"mariadb", "mysql"} {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			d, entry := capturetest.Open(t, server), config.Capture{Table: "events", Topic: "t", Key: "k", Payload: "p"}
			d.Exec("CREATE TABLE events (n serial, t text, k text, p text)")
			rollOut(t, d, entry)
			d.Exec(`INSERT INTO events (t, k, p) VALUES ('t', 'a', 'sent'); ALTER TABLE events RENAME COLUMN k TO renamed;
				INSERT INTO events (t, renamed, p) VALUES ('t', 'a', 'deleted'), ('t', 'a', 'ë'), ('t', 'a', NULL); DELETE FROM events WHERE p = 'deleted'`)
			entry.Key = "renamed"
			rollOut(t, d, entry)
			if filled := backfill(t, d, entry, nil); filled[0].Gone != 1 {
				t.Errorf("got %+v", filled)
			}
			var kept string
			if err := d.SQL.QueryRow("SELECT group_concat(payload) FROM postrider WHERE topic <> 't'").Scan(&kept); err != nil || kept != "deleted" {
				t.Errorf("the records have %q: %v", kept, err)
			}
		})
	}
}

func TestBackfill_LeavesTheGapOfAnEmptiedTableOpen(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		numberedTable(t, d)
		dropTriggers(t, d)
		insertRows(d, "a", 1, 1)
		d.Exec("DELETE FROM events")
		rollOut(t, d, events())
		backfill(t, d, events(), nil)
		wantHealth(t, d, 0, 1, events())
	})
}

func TestBackfill_EndsAKeyWithARowThatIsInsertedAtAnyStep(t *testing.T) {
	tier.Full(t)
	onEach(t, func(t *testing.T, d capturetest.Database) {
		numberedTable(t, d)
		writer := d.Connect()
		for steps, finished := 0, false; !finished; steps++ {
			d.Exec("DELETE FROM events")
			insertRows(d, "a", 1, 2)
			d.Exec("DELETE FROM postrider") // as if the rows had fired no trigger
			insertRows(d, "a", 3, 3)
			left := make(chan struct{}, steps)
			for range steps {
				left <- struct{}{}
			}
			insert := sync.OnceValue(func() error {
				_, err := writer.Exec("INSERT INTO events (id, t, k, p) VALUES ('" + uuidOf(4) + "', 't', 'a', '4')")
				return err
			})
			b, err := d.Coverage().NewBackfill(t.Context(), []config.Capture{events()}, []string{"events"})
			testutil.Must(t, err)
			testutil.Must(t, b.Run(stopAt{t.Context(), func() { _ = insert() }, left}, func(capture.Filled) {}))
			finished = len(left) > 0
			testutil.Must(t, insert())
			// The driver also asks the context during a statement, and MySQL then numbers the trigger's
			// event among the copies. So that event may stand anywhere, if the backfill has repeated it.
			got := waiting(t, d)
			own := slices.Clone(got)
			if first := slices.Index(own, 4); first >= 0 && first < len(own)-1 {
				own = slices.Delete(own, first, first+1)
			}
			if len(own) < 4 || !slices.Equal(own[len(own)-4:], []int{1, 2, 3, 4}) {
				t.Fatalf("with an insert at step %d, the outbox has %v", steps, got)
			}
		}
	})
}

func TestBackfill_RefusesATableWhoseRowsAPolicyHides(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	numberedTable(t, d)
	dropTriggers(t, d)
	insertRows(d, "a", 1, 1)
	rollOut(t, d, events())
	d.Exec("ALTER TABLE events ENABLE ROW LEVEL SECURITY; SET ROLE pg_read_all_data")
	if err := newBackfill(t, d, events()).Preview(t.Context(), func(capture.Filled) {}); !strings.Contains(fmt.Sprint(err), "row-level security") {
		t.Errorf("got %v", err)
	}
}

func TestBackfill_TheCopiesOfAnEventAnswerForOneRow(t *testing.T) {
	tier.Full(t)
	onEach(t, func(t *testing.T, d capturetest.Database) {
		d.Exec("CREATE TABLE events (n serial PRIMARY KEY, id char(36), t text, k text, p text)")
		rollOut(t, d, events())
		insertRows(d, "a", 1, 1)
		for _, branch := range []string{"a", "b"} {
			d.Exec("INSERT INTO postrider (topic, event_id, headers) SELECT '" + naming.CopyTopic("t", branch) + "', event_id, headers FROM postrider WHERE topic = 't'")
		}
		d.Exec("DELETE FROM postrider WHERE topic = 't'")
		dropTriggers(t, d)
		insertRows(d, "a", 1, 1)
		rollOut(t, d, events())
		if filled := backfill(t, d, events(), nil); filled[0].Missed != 1 {
			t.Errorf("got %+v, want one missed row", filled)
		}
	})
}

// MySQL copies each JSON value that a statement reads into its sort buffer, which has 256 KiB.
func TestBackfill_SortsNoLargePayload(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "mysql")
	d.Exec("CREATE TABLE events (id char(36) PRIMARY KEY, t text, k text, p json, created_at datetime(6) DEFAULT now(6))")
	rollOut(t, d, events())
	dropTriggers(t, d)
	for n := 1; n <= 30; n++ {
		insertRows(d, "a", n, n)
	}
	d.Exec("UPDATE events SET p = JSON_ARRAY(REPEAT('x', 400000)) WHERE id = '" + uuidOf(7) + "'")
	rollOut(t, d, events())
	backfill(t, d, events(), nil)
	var want []int
	for n := 1; n <= 30; n++ {
		want = append(want, n)
	}
	wantWaiting(t, d, want...)
}
