package storetest

import (
	"context"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

var lockCases = []testcase{
	{"a locked row is found, and the others can be settled", func(t *testing.T, d *desk) {
		finder := d.lockFinder(t)
		d.write(t, event("t", "gone", 0), event("t", "a", 0), event("t", "locked", 0), event("t", "b", 0))
		rows := d.fetch(t, storeapi.FetchQuery{}).Rows
		d.settle(t, storeapi.Settlement{Delivered: refs(rows[:1])})
		unlock := d.Caps.LockRow(t, rows[2])
		defer unlock()
		locks, err := finder.FindLocks(t.Context(), refs(rows))
		holder, found := locks[rows[2].ID]
		if err != nil || len(locks) != 1 || !found {
			t.Fatalf("locks %v, %v; want that of row %v", locks, err, rows[2].ID)
		}
		t.Logf("held by %q", holder) // that depends on the role's privileges
		if out := d.settle(t, storeapi.Settlement{Delivered: []storeapi.Ref{rows[1].Ref, rows[3].Ref}}); out.Missed != 0 {
			t.Errorf("%d rows missed", out.Missed)
		}
		unlock()
		if locks, err := finder.FindLocks(t.Context(), refs(rows)); err != nil || len(locks) > 0 {
			t.Errorf("after the lock: %v, %v", locks, err)
		}
		same(t, "pending", d.fetch(t, storeapi.FetchQuery{}).Rows, rows[2:3])
	}},
	{"a locked scheduled row keeps only its own key from being promoted", func(t *testing.T, d *desk) {
		if d.lockFinder(t); d.Caps.Adopted {
			t.Skip("this table's rows are not promoted")
		}
		rows := d.scheduleRows(t, []storeapi.Row{event("t", "k", 0), event("t", "k", 1), event("t", "other", 0)}, 0, 1, 2)
		unlock := d.Caps.LockRow(t, rows[0])
		defer unlock()
		var holders []string
		promoted := func(n int) func() bool {
			return func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				result, _ := d.Promote(ctx, 2) // the first one may fail for the lock
				holders = append(holders, result.Holders...)
				return len(d.fetch(t, storeapi.FetchQuery{}).Rows) >= n
			}
		}
		eventually(t, "the other key", promoted(1))
		same(t, "beside the lock", d.fetch(t, storeapi.FetchQuery{}).Rows, rows[2:])
		if len(holders) == 0 {
			t.Error("no promotion has reported the lock")
		}
		unlock()
		eventually(t, "all keys", promoted(3))
		same(t, "after the lock", d.fetch(t, storeapi.FetchQuery{}).Rows, []storeapi.Row{rows[2], rows[0], rows[1]})
	}},
}

func (d *desk) lockFinder(t testing.TB) storeapi.LockFinder {
	t.Helper()
	finder, _ := d.Store.(storeapi.LockFinder)
	if d.Caps.LockRow == nil || finder == nil {
		t.Skip("this store finds no row locks")
	}
	return finder
}
