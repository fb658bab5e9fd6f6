package operate_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/store/adopted"
)

// newest lists events newest first in small pages, and checks that this reverses the usual list.
func (w *world) newest(state operate.State, f operate.Filter) (names []string) {
	w.t.Helper()
	var got []operate.Ref
	for cursor, more := "", true; more; more = cursor != "" {
		page := ok(w.NewestEvents(w.t.Context(), state, f, cursor, 2))(w)
		for _, e := range page.Events {
			got, names = append(got, e.Ref), append(names, e.Key+strings.TrimPrefix(e.Type, "t"))
		}
		cursor = page.Next
	}
	oldest, _, err := w.Events(w.t.Context(), state, f, "", 1000)
	w.check(err)
	slices.Reverse(oldest)
	if !slices.EqualFunc(got, oldest, func(r operate.Ref, e operate.Event) bool { return r == e.Ref }) {
		w.t.Fatalf("%s events newest first: %v, want the reverse of the list: %v", state, got, oldest)
	}
	return names
}

func TestNewestEvents_ReverseEachList(t *testing.T) {
	on(t, allTables, func(w *world) {
		w.write("orders", "a1 a2 a3 a4 a5")
		w.deliver()
		w.write("orders", "d1 e1 f1")
		w.bury()
		w.write("orders", "p1 p2 p3")
		w.equal("pending", w.newest(operate.Pending, all), "[p3 p2 p1]")
		w.equal("dead", len(w.newest(operate.Dead, all)), "3")
		w.equal("delivered", len(w.newest(operate.Delivered, all)), "5")
	})
}

func TestNewestEvents_CrossFromRowsToReplayedCopies(t *testing.T) {
	on(t, "sqlite", func(w *world) {
		w.adopt(w.serial(), "", adopted.Mapping{Sent: adopted.Sent{As: adopted.SentDelete}})
		w.write("orders", "a1 a2 a3")
		w.deliver()
		w.equal("history", len(ok(w.Deliveries(w.t.Context(), time.Now().Add(-time.Hour), time.Now().Add(time.Hour), 10))(w)), "3")
		w.do(operate.Replay, all, 3)
		w.write("orders", "p1 p2 p3")
		w.equal("pending", w.newest(operate.Pending, all), "[p3 p2 p1 a3 a2 a1]")
	})
}

func TestNewestEvents_ASearchForARareEventStopsAndCanGoOn(t *testing.T) {
	on(t, "postgres postgres-adopted", func(w *world) {
		w.write("rare", "a1")
		w.deliver()
		insert := `INSERT INTO outbox_delivered (slot, id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts)
			SELECT n % 8, n + 1, gen_random_uuid(), 0, 'common', '', '', now(), now(), 0`
		if w.mapping != nil {
			insert = "INSERT INTO theirs (topic, sent) SELECT 'common', now()"
		}
		w.exec(insert + " FROM generate_series(1, 10001) n")
		rare := operate.Filter{Topic: "rare"}
		first := ok(w.NewestEvents(w.t.Context(), operate.Delivered, rare, "", 50))(w)
		second := ok(w.NewestEvents(w.t.Context(), operate.Delivered, rare, first.Next, 50))(w)
		w.equal("pages", fmt.Sprint(len(first.Events), first.StoppedAfter, len(second.Events), second.StoppedAfter, second.Next == ""), "0 10000 1 0 true")
	})
}
