package storetest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// RaiseFloors returns q with floors that are proven up to an id or further.
func RaiseFloors(t testing.TB, store storeapi.Floorer, q storeapi.FetchQuery, id storeapi.RowID) storeapi.FetchQuery {
	t.Helper()
	eventually(t, "floors", func() bool {
		q = askFloors(t, store, q)
		return t.Failed() || q.Floors != nil && q.High.Int() >= id.Int()
	})
	return q
}

// askFloors moves the floors of q up as far as one call allows, as a relay does.
func askFloors(t testing.TB, store storeapi.Floorer, q storeapi.FetchQuery) storeapi.FetchQuery {
	t.Helper()
	floors, high, err := store.Floors(t.Context(), storeapi.FloorQuery{Lanes: q.Lanes, Floors: q.Floors, High: q.High})
	if err != nil {
		t.Errorf("floors: %v", err)
	}
	if high != (storeapi.RowID{}) {
		q.Floors, q.High = floors, high
	}
	return q
}

// floored delivers some events, and returns a query whose floors lie above them.
func (d *desk) floored(t testing.TB) (storeapi.Floorer, storeapi.FetchQuery) {
	t.Helper()
	store, ok := d.Store.(storeapi.Floorer)
	if !ok || !d.Caps.Floors {
		t.Skip("this store proves no floors")
	}
	q := askFloors(t, store, storeapi.FetchQuery{}) // a store may want to see the ids rise
	return store, RaiseFloors(t, store, q, d.deliver(t, 3))
}

// deliver writes and settles n events, and returns the last id.
func (d *desk) deliver(t testing.TB, n int) storeapi.RowID {
	t.Helper()
	rows := d.write(t, events("t", "delivered", n)...)
	d.settle(t, storeapi.Settlement{Delivered: refs(rows)})
	return rows[n-1].ID
}

// heldState describes what a fetch and a read of some keys say about held rows.
func (d *desk) heldState(t testing.TB, q storeapi.FetchQuery, keys []storeapi.Key) string {
	t.Helper()
	f := d.fetch(t, q)
	reads, err := d.ReadKeys(t.Context(), keys, 100)
	if err != nil {
		t.Fatalf("read keys: %v", err)
	}
	var state strings.Builder
	for _, k := range reads {
		fmt.Fprintf(&state, "%v: closed %v, due %t, rows %v, open %t, blocked %t\n",
			k.Key, ids(ofTopic(f.Closed, k.Key.Topic)), slices.Contains(f.Due, k.Key), ids(k.Rows), k.Open, k.Blocked)
	}
	return state.String()
}

var floorCases = []testcase{
	{"a late commit is fetched before the next event of its key", func(t *testing.T, d *desk) {
		store, q := d.floored(t)
		if !d.Caps.Writers {
			t.Skip("this store has one writer at a time")
		}
		late := d.Begin(t)
		want := late.Insert(t, event("t", "k", 1), event("quiet", "k", 1))
		d.deliver(t, 300) // more than a check of the ids just below a floor covers
		for range 3 {
			q = askFloors(t, store, q)
		}
		same(t, "before the commit", d.fetch(t, q).Rows, nil)
		late.Commit(t)
		want = append(want, d.write(t, event("t", "k", 2), event("quiet", "k", 2))...)
		for round := range 4 {
			q.Peek = round%2 == 1
			got := d.fetch(t, q).Rows
			for _, topic := range []string{"t", "quiet"} {
				same(t, fmt.Sprint("round ", round), ofTopic(got, topic), ofTopic(want, topic))
			}
			q = askFloors(t, store, q)
		}
	}},
	{"floors that rise during random commits change no fetch", func(t *testing.T, d *desk) {
		store, q := d.floored(t)
		if !d.Caps.Writers {
			t.Skip("this store has one writer at a time")
		}
		var writers [2]Tx
		var raising sync.WaitGroup
		defer raising.Wait()
		random := rand.New(rand.NewPCG(1, 2))
		for step := range 40 {
			next := q
			raising.Go(func() { next = askFloors(t, store, next) })
			switch tx := &writers[random.IntN(len(writers))]; {
			case *tx == nil:
				*tx = d.Begin(t)
				(*tx).Insert(t, event(fmt.Sprint("t", random.IntN(3)), "k", step))
			case random.IntN(4) == 0:
				(*tx).Rollback(t)
				*tx = nil
			default:
				(*tx).Commit(t)
				*tx = nil
			}
			got, want := d.fetch(t, q).Rows, d.fetch(t, storeapi.FetchQuery{}).Rows
			for _, topic := range []string{"t0", "t1", "t2"} {
				same(t, fmt.Sprint("step ", step), ofTopic(got, topic), ofTopic(want, topic))
			}
			if random.IntN(4) == 0 {
				d.settle(t, storeapi.Settlement{Delivered: refs(want)})
			}
			raising.Wait()
			q = next
		}
		for _, tx := range writers {
			if tx != nil {
				tx.Rollback(t)
			}
		}
	}},
	{"floors pass a rollback and a held row, and stop at a ready one", func(t *testing.T, d *desk) {
		store, q := d.floored(t)
		tx := d.Begin(t)
		tx.Insert(t, event("t", "k", 0))
		tx.Rollback(t)
		rows := d.write(t, event("t", "held", 1), event("t", "k", 1), event("t", "held", 2))
		d.mark(t, rows[0], storeapi.HeldBlocked, 0)
		if q = RaiseFloors(t, store, q, d.deliver(t, 3)); q.Floors["t"] != rows[1].ID {
			t.Errorf("floor %v, want %v", q.Floors["t"], rows[1].ID)
		}
		f := d.fetch(t, q)
		same(t, "rows", f.Rows, rows[1:2])
		if !slices.Equal(ids(f.Closed), ids(rows[2:])) || f.More {
			t.Errorf("closed %v, more %t", ids(f.Closed), f.More)
		}
	}},
	{"floors hide no held row and no retry", func(t *testing.T, d *desk) {
		store, _ := d.floored(t)
		random := rand.New(rand.NewPCG(3, 4))
		keys := []storeapi.Key{{Topic: "t", Key: keyOfLane(1)}, {Topic: "t", Key: keyOfLane(2)}, {Topic: "u", Key: keyOfLane(1)}, {Topic: "t"}}
		var waiting []storeapi.Row
		for step := range 12 {
			k := keys[step%len(keys)]
			waiting = append(waiting, d.write(t, events(k.Topic, k.Key, 2)...)...)
			q := RaiseFloors(t, store, storeapi.FetchQuery{}, d.deliver(t, 1))
			for n := 0; n < 2 && len(waiting) > 0; n++ {
				i := random.IntN(min(len(waiting), 4))
				if held := []storeapi.Held{storeapi.HeldRetry, storeapi.HeldRetry, storeapi.HeldBlocked, ""}[random.IntN(4)]; held != "" {
					d.mark(t, waiting[i], held, 0)
					continue
				}
				d.settle(t, storeapi.Settlement{Delivered: refs(waiting[:i+1])})
				waiting = waiting[i+1:]
			}
			q.Peek = true
			peeked := d.fetch(t, q)
			same(t, "rows of a peek", ofTopic(peeked.Rows, "t"), ofTopic(d.fetch(t, storeapi.FetchQuery{}).Rows, "t"))
			q.Peek = false
			if got, want := d.heldState(t, q, keys), d.heldState(t, storeapi.FetchQuery{}, keys); got != want {
				t.Fatalf("step %d: with floors\n%s\nbut without\n%s", step, got, want)
			}
		}
	}},
	{"the bounds of a fetch hold on both sides of High", func(t *testing.T, d *desk) {
		store, q := d.floored(t)
		old := d.write(t, events("old", "k", 3)...)
		q = RaiseFloors(t, store, q, old[2].ID)
		old = append(old, d.write(t, event("old", "k", 3))...)
		fresh := d.write(t, events("new", "k", 4)...)
		q.Skip = []storeapi.RowID{old[0].ID, fresh[0].ID}
		for without, want := range map[string][]storeapi.Row{"new": old[1:], "old": fresh[1:]} {
			for _, limit := range []int{2, 100} {
				q.Without, q.Rows = []string{without}, limit
				f := d.fetch(t, q)
				same(t, "rows", f.Rows, want[:min(limit, len(want))])
				if f.More != (limit < len(want)) {
					t.Errorf("without %s, up to %d rows: more %t", without, limit, f.More)
				}
			}
		}
	}},
	{"a promoted row is fetched", func(t *testing.T, d *desk) {
		store, q := d.floored(t)
		rows := d.schedule(t, 0)
		q = RaiseFloors(t, store, q, d.deliver(t, 3))
		eventually(t, "the scheduled row", func() bool {
			if _, err := d.Promote(t.Context(), 10); err != nil {
				t.Fatalf("promote: %v", err)
			}
			return len(d.fetch(t, storeapi.FetchQuery{}).Rows) > 0
		})
		same(t, "rows", d.fetch(t, q).Rows, rows)
	}},
	{"an event that returns to the outbox is fetched", func(t *testing.T, d *desk) {
		store, q := d.floored(t)
		rows := d.write(t, events("t", "k", 2)...)
		d.settle(t, storeapi.Settlement{Delivered: refs(rows[:1]), Dead: []storeapi.Death{{Ref: rows[1].Ref, Class: "refused", Cause: "refused"}}})
		q = RaiseFloors(t, store, q, d.deliver(t, 3))
		d.write(t, rows...) // as a replay and the retry of a dead letter do
		same(t, "rows", d.fetch(t, q).Rows, rows)
	}},
	{"floors hide no row from ReadKeys or Report, whatever their lanes", func(t *testing.T, d *desk) {
		store, _ := d.floored(t)
		key := keyOfLane(7)
		rows := d.write(t, events("t", key, 3)...)
		d.mark(t, rows[0], storeapi.HeldRetry, 0)
		d.mark(t, rows[2], storeapi.HeldBehind, 0)
		for _, lanes := range []*driver.Lanes{nil, {1 << 7}, {1 << 8}} {
			d.fetch(t, RaiseFloors(t, store, storeapi.FetchQuery{Lanes: lanes}, rows[2].ID))
			same(t, "before the row that is not held", d.readKey(t, "t", key, 10).Rows, rows[:1])
			if r, err := d.Report(t.Context()); err != nil || r.PendingEvents != 3 || r.HeldEvents != 2 {
				t.Errorf("lanes %v: %+v, %v", lanes, r, err)
			}
		}
	}},
}
