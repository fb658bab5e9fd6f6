package storetest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

var scheduledCases = []testcase{
	{"a scheduled row is not returned before it was promoted", func(t *testing.T, d *desk) {
		r := event("t", "k", 1)
		r.Available = time.Now().Add(time.Hour)
		d.write(t, r, event("t", "k", 2))
		f := d.fetch(t, storeapi.FetchQuery{})
		if len(f.Rows) != 1 || f.Scheduled || f.Next < 59*time.Minute || f.Next > time.Hour+time.Second {
			t.Errorf("%d rows, scheduled %v, next %v", len(f.Rows), f.Scheduled, f.Next)
		}
		if n, err := d.Promote(t.Context(), 10); n.Rows != 0 || err != nil {
			t.Errorf("promoted %d before its time, %v", n.Rows, err)
		}
	}},
	{"an event available in the past is an ordinary one", func(t *testing.T, d *desk) {
		r := event("t", "k", 1)
		r.Available = time.Now().Add(-time.Hour)
		d.write(t, r)
		same(t, "rows", d.fetch(t, storeapi.FetchQuery{}).Rows, []storeapi.Row{r})
	}},
	{"rows that fell due are promoted in (available_at, id) order, with a new id", func(t *testing.T, d *desk) {
		rows := d.schedule(t, 300, 100, 200, 100)
		eventually(t, "all due", func() bool {
			return time.Since(rows[0].Available) > 100*time.Millisecond && d.fetch(t, storeapi.FetchQuery{}).Scheduled
		})
		if n, err := d.Promote(t.Context(), 3); n.Rows != 3 || err != nil {
			t.Fatalf("promoted %d of 3, %v", n.Rows, err)
		}
		if n, err := d.Promote(t.Context(), 3); n.Rows != 1 || err != nil {
			t.Fatalf("promoted %d of 1, %v", n.Rows, err)
		}
		late := d.write(t, event("t", "k", 9))
		f := d.fetch(t, storeapi.FetchQuery{})
		same(t, "rows", f.Rows, []storeapi.Row{rows[1], rows[3], rows[2], rows[0], late[0]})
		if f.Scheduled || f.Rows[0].ID.Int() <= rows[3].ID.Int() || f.Rows[0].EventID != rows[1].EventID {
			t.Errorf("scheduled %v, first row %+v", f.Scheduled, f.Rows[0])
		}
		if f.Rows[0].Queued.Before(rows[1].Available.Truncate(time.Millisecond)) {
			t.Error("queued before it was due")
		}
	}},
	{"a row that was promoted is settled under its new id only", func(t *testing.T, d *desk) {
		rows := d.schedule(t, 100)
		eventually(t, "due", func() bool { n, err := d.Promote(t.Context(), 1); return n.Rows == 1 && err == nil })
		if out := d.settle(t, storeapi.Settlement{Delivered: refs(rows)}); out.Missed != 1 {
			t.Errorf("missed %d", out.Missed)
		}
		if out := d.settle(t, storeapi.Settlement{Delivered: refs(d.fetch(t, storeapi.FetchQuery{}).Rows)}); out.Missed != 0 {
			t.Errorf("missed %d", out.Missed)
		}
	}},
}

// keepAll keeps house until there is nothing to do.
func keepAll(t testing.TB, s storeapi.Store) (removed int64) {
	t.Helper()
	for range 100 {
		k, err := s.Keep(t.Context())
		if err != nil {
			t.Fatalf("keep: %v", err)
		}
		removed += k.Removed
		if !k.More {
			return removed
		}
	}
	t.Fatal("keep: always more")
	return removed
}

var keepCases = []testcase{
	{"guarantee 8: it never removes anything that is pending, nor what is younger than the retention", func(t *testing.T, d *desk) {
		rows := d.write(t, events("t", "k", 10)...)
		d.settle(t, storeapi.Settlement{Delivered: refs(rows[:3]), Dead: []storeapi.Death{{Ref: rows[3].Ref, Class: "c", Cause: "c"}}})
		d.mark(t, rows[4], storeapi.HeldBlocked, 0)
		keepAll(t, d.Store)
		x := d.Look(t)
		if len(x.Pending) != 6 || len(x.Delivered) != 3 || len(x.Dead) != 1 {
			t.Errorf("pending %d, delivered %d, dead %d", len(x.Pending), len(x.Delivered), len(x.Dead))
		}
	}},
	{"S31 delivered rows and dead letters older than the retention are removed", func(t *testing.T, d *desk) {
		if d.Caps.ShortRetention == nil {
			t.Skip("no such store")
		}
		short := d.Caps.ShortRetention(t)
		rows := d.write(t, events("t", "k", 10)...)
		out, err := short.Settle(t.Context(), storeapi.Settlement{Delivered: refs(rows[:5]), Dead: []storeapi.Death{{Ref: rows[5].Ref, Class: "c", Cause: "c"}}})
		if err != nil || out.Missed != 0 {
			t.Fatal(out, err)
		}
		var removed int64
		eventually(t, "old rows are gone", func() bool {
			removed += keepAll(t, short)
			x := d.Look(t)
			return len(x.Delivered) == 0 && len(x.Dead) == 0
		})
		if x := d.Look(t); len(x.Pending) != 4 {
			t.Errorf("pending %d", len(x.Pending))
		}
		if removed == 0 {
			t.Error("removed: 0")
		}
	}},
}

var reportCases = []testcase{
	{"it counts per topic and state", func(t *testing.T, d *desk) {
		r := d.Store
		rows := d.write(t, append(events("a", "k", 5), events("b", "", 4)...)...)
		later := event("b", "k", 1)
		later.Available = time.Now().Add(time.Hour)
		d.write(t, later)
		d.mark(t, rows[0], storeapi.HeldBlocked, 0)
		d.mark(t, rows[1], storeapi.HeldBehind, 0)
		d.settle(t, storeapi.Settlement{Dead: []storeapi.Death{{Ref: rows[5].Ref, Class: "c", Cause: "c"}}, Delivered: refs(rows[6:7])})
		got, err := r.Report(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		age := got.OldestPendingSeconds
		if got.PendingEvents != 7 || got.HeldEvents != 2 || got.BlockedKeys != 1 || got.ScheduledEvents != 1 || got.DeadEvents != 1 || got.Estimated || age < 0 || age > 60 {
			t.Errorf("%+v", got)
		}
		i := slices.IndexFunc(got.Topics, func(x driver.TopicReport) bool { return x.Topic == "b" })
		if i < 0 || got.Topics[i].PendingEvents != 2 || got.Topics[i].ScheduledEvents != 1 || got.Topics[i].DeadEvents != 1 || got.Topics[i].HeldEvents != 0 {
			t.Errorf("%+v", got.Topics)
		}
	}},
	{"it tells cancelled events from other dead letters", func(t *testing.T, d *desk) {
		rows := d.write(t, events("t", "", 3)...)
		var deaths []storeapi.Death
		for i, class := range []string{"cancelled", "rejected", "cancelled"} {
			deaths = append(deaths, storeapi.Death{Ref: rows[i].Ref, Class: class, Cause: "no"})
		}
		d.settle(t, storeapi.Settlement{Dead: deaths})
		got, err := d.Report(t.Context())
		if err != nil || len(got.Topics) != 1 || got.Topics[0].DeadEvents != 3 || got.Topics[0].CancelledEvents != 2 {
			t.Errorf("%+v, %v", got, err)
		}
	}},
	{"an empty outbox", func(t *testing.T, d *desk) {
		r := d.Store
		got, err := r.Report(t.Context())
		if err != nil || got.PendingEvents != 0 || len(got.Topics) != 0 || got.OldestPendingSeconds != 0 {
			t.Errorf("%+v, %v", got, err)
		}
	}},
	{"no count reads more than a fixed number of rows, and a count that was cut says so", func(t *testing.T, d *desk) {
		r := d.Store
		d.write(t, events("t", "k", 12000)...)
		got, err := r.Report(t.Context())
		if err != nil || got.PendingEvents < 10000 || (got.PendingEvents < 12000 && !got.Estimated) {
			t.Errorf("%+v, %v", got, fmt.Sprint(err))
		}
	}},
}
