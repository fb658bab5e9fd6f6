package storetest

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

var openCases = []testcase{
	{"Open may be called again after a success, and names the same server", func(t *testing.T, d *desk) {
		one, err1 := d.Open(t.Context())
		two, err2 := d.Open(t.Context())
		if err := errors.Join(err1, err2); err != nil || one.Identity == "" || one.Identity != two.Identity {
			t.Errorf("%+v, %+v, %v", one, two, err)
		}
		if one.Address == "" || one.Address != two.Address {
			t.Errorf("the addresses are %q and %q", one.Address, two.Address)
		}
		if one.Lanes != d.Caps.Lanes {
			t.Errorf("lanes %v", one.Lanes)
		}
	}},
	{"Ping succeeds on an open store", func(t *testing.T, d *desk) {
		pinger := d.Store
		if trips, err := pinger.Ping(t.Context()); err != nil && !errors.Is(err, errors.ErrUnsupported) || trips < 0 {
			t.Errorf("%d round trips, %v", trips, err)
		}
	}},
	{"Close is safe to call twice, and methods fail after it", func(t *testing.T, d *desk) {
		if err := errors.Join(d.Close(), d.Close()); err != nil {
			t.Error(err)
		}
		if _, err := d.Fetch(t.Context(), storeapi.FetchQuery{Rows: 1}); err == nil {
			t.Error("fetch after close")
		}
	}},
}

var fetchCases = []testcase{
	{"a commit is visible, a rollback is not", func(t *testing.T, d *desk) {
		tx := d.Begin(t)
		tx.Insert(t, event("t", "k", 1))
		tx.Rollback(t)
		tx = d.Begin(t)
		rows := tx.Insert(t, event("t", "k", 2))
		if got := d.fetch(t, storeapi.FetchQuery{}).Rows; len(got) != 0 {
			t.Errorf("fetched before commit: %v", names(got))
		}
		tx.Commit(t)
		same(t, "after commit", d.fetch(t, storeapi.FetchQuery{}).Rows, rows)
	}},
	{"S01 a lower id that commits later is returned", func(t *testing.T, d *desk) {
		if !d.Caps.Writers {
			t.Skip("one writer at a time")
		}
		late, early := d.Begin(t), d.Begin(t)
		a := late.Insert(t, event("t", "a", 1))
		b := early.Insert(t, event("t", "b", 2))
		early.Commit(t)
		f := d.fetch(t, storeapi.FetchQuery{})
		same(t, "first", f.Rows, b)
		late.Commit(t)
		same(t, "then", d.fetch(t, storeapi.FetchQuery{Skip: ids(b)}).Rows, a)
		same(t, "both", d.fetch(t, storeapi.FetchQuery{}).Rows, append(a, b...))
	}},
	{"rows are ascending per topic", func(t *testing.T, d *desk) {
		var a, b []storeapi.Row
		for i := range 20 {
			a = append(a, d.write(t, event("a", "k", i))...)
			b = append(b, d.write(t, event("b", "k", i), event("b", "l", i))...)
		}
		got := d.fetch(t, storeapi.FetchQuery{}).Rows
		same(t, "a", ofTopic(got, "a"), a)
		same(t, "b", ofTopic(got, "b"), b)
	}},
	{"rows in Skip are left out", func(t *testing.T, d *desk) {
		rows := d.write(t, events("t", "k", 10)...)
		f := d.fetch(t, storeapi.FetchQuery{Skip: ids(rows[:4]), Rows: 3})
		same(t, "rows", f.Rows, rows[4:7])
		f = d.fetch(t, storeapi.FetchQuery{Skip: ids(rows)})
		if len(f.Rows) != 0 || f.More {
			t.Errorf("all in flight: %v, more %v", names(f.Rows), f.More)
		}
	}},
	{"it reads only", func(t *testing.T, d *desk) {
		d.write(t, events("t", "k", 3)...)
		before := d.Look(t)
		d.fetch(t, storeapi.FetchQuery{})
		if after := d.Look(t); len(after.Pending) != len(before.Pending) || len(after.Delivered) != 0 {
			t.Error("tables changed")
		}
		same(t, "again", d.fetch(t, storeapi.FetchQuery{}).Rows, d.fetch(t, storeapi.FetchQuery{}).Rows)
	}},
	{"Without leaves topics out", func(t *testing.T, d *desk) {
		a := d.write(t, event("a", "k", 1))
		d.write(t, event("b", "k", 1), event("c", "k", 1))
		same(t, "without", d.fetch(t, storeapi.FetchQuery{Without: []string{"b", "c", "none"}}).Rows, a)
	}},
	{"WithoutKeys leaves keys out of their own topics, if the store does not ignore it", func(t *testing.T, d *desk) {
		const odd = `it's "odd" \\`
		d.mark(t, d.write(t, event("a", "closed", 1))[0], storeapi.HeldBlocked, 0)
		d.write(t, slices.Concat(events("a", "busy", 3), events("a", odd, 3), events("a", "closed", 3))...)
		others := d.write(t, event("a", "other", 1), event("a", "", 1))
		elsewhere := d.write(t, event("b", "busy", 1))
		keys := []string{"busy", odd, "closed"}
		for i := range 6000 {
			keys = append(keys, fmt.Sprint("absent", i))
		}
		without := map[string][]string{"a": keys}
		for i := range 2000 {
			without[fmt.Sprint("none", i)] = []string{"other"}
		}
		whole, f := d.fetch(t, storeapi.FetchQuery{}), d.fetch(t, storeapi.FetchQuery{WithoutKeys: without})
		if d.Caps.WithoutKeys || len(f.Rows) != len(whole.Rows) {
			slices.SortStableFunc(f.Rows, func(a, b storeapi.Row) int { return strings.Compare(a.Topic, b.Topic) })
			same(t, "rows", f.Rows, slices.Concat(others, elsewhere))
			same(t, "closed", f.Closed, nil)
		}
		if f := d.fetch(t, storeapi.FetchQuery{}); len(f.Rows) != len(whole.Rows) || len(f.Closed) != len(whole.Closed) {
			t.Errorf("the next fetch brings %v, want %v", names(f.Rows), names(whole.Rows))
		}
	}},
	{"Peek brings the same rows, Closed and More as a whole fetch", func(t *testing.T, d *desk) {
		a, b := d.write(t, events("a", "k", 3)...), d.write(t, event("b", "k", 1))
		d.mark(t, b[0], storeapi.HeldBlocked, 0)
		behind := d.write(t, event("b", "k", 2))
		f := d.fetch(t, storeapi.FetchQuery{Peek: true, Skip: []storeapi.RowID{a[0].ID}})
		same(t, "rows", f.Rows, a[1:])
		if len(f.Closed) != 1 || f.Closed[0].ID != behind[0].ID {
			t.Errorf("closed: %v, want %v", names(f.Closed), names(behind))
		}
		if f.More {
			t.Error("more, though all came")
		}
		if f := d.fetch(t, storeapi.FetchQuery{Peek: true, Rows: 2, Without: []string{"b"}}); len(f.Rows) != 2 || !f.More {
			t.Errorf("%d rows of 2, more %v", len(f.Rows), f.More)
		}
		if f := d.fetch(t, storeapi.FetchQuery{Peek: true, Bytes: 1}); len(f.Rows) > 1 || !f.More {
			t.Errorf("%d rows of at most one, more %v", len(f.Rows), f.More)
		}
		var none driver.Lanes
		if f := d.fetch(t, storeapi.FetchQuery{Peek: true, Lanes: &none}); len(f.Rows) != 0 {
			t.Errorf("%d rows of no lane", len(f.Rows))
		}
	}},
	{"Probed has the event of each probed id, in any state, and nothing for a row that is gone", func(t *testing.T, d *desk) {
		rows := d.write(t, event("t", "a", 1), event("t", "b", 1), event("t", "c", 1), event("t", "d", 1))
		d.mark(t, rows[1], storeapi.HeldBlocked, 0)
		d.settle(t, storeapi.Settlement{Delivered: refs(rows[2:3])})
		for _, q := range []storeapi.FetchQuery{{}, {Peek: true}, {Arm: time.Second}} {
			d.write(t, event("t", "e", 1)) // a store need not read a table that has not changed
			q.Skip, q.Probe = ids(rows), ids(rows[:3])
			probed := d.fetch(t, q).Probed
			if p, ok := d.Store.(storeapi.Prober); ok {
				if alone, err := p.Probe(t.Context(), q.Probe); err != nil || !maps.Equal(alone, probed) {
					t.Errorf("Probe returns %v, %v, and a fetch %v", alone, err, probed)
				}
			}
			for i, want := range []storeapi.Ref{rows[0].Ref, rows[1].Ref, {}} {
				got, answered := probed[rows[i].ID]
				if !answered && d.Caps.Probes || answered && (got.ID != want.ID || got.EventID != want.EventID) {
					t.Errorf("row %d: answered %t with %v, want %v", i, answered, got, want)
				}
			}
		}
	}},
	{"a row below its floor is found by a fetch without floors", func(t *testing.T, d *desk) {
		rows := d.write(t, events("t", "k", 5)...)
		fresh := d.write(t, event("new", "k", 1))
		f := d.fetch(t, storeapi.FetchQuery{Floors: map[string]storeapi.RowID{"t": rows[2].ID}, High: rows[4].ID})
		if slices.ContainsFunc(f.Rows, func(r storeapi.Row) bool { return r.Topic == "t" && r.ID.Int() < rows[2].ID.Int() }) {
			t.Log("this store ignores floors, as it may")
		}
		if got := ofTopic(f.Rows, "t"); len(got) < 3 {
			t.Errorf("at and above the floor: %v", names(got))
		}
		same(t, "a topic that came since", ofTopic(f.Rows, "new"), fresh)
		same(t, "without floors", ofTopic(d.fetch(t, storeapi.FetchQuery{}).Rows, "t"), rows)
	}},
	{"Lanes limits rows to these lanes, by the event id where the key is empty", func(t *testing.T, d *desk) {
		if !d.Caps.Lanes {
			t.Skip("this store has one lane")
		}
		rows := d.write(t, append(events("t", "", 30), events("t", keyOfLane(7), 2)...)...)
		for i := range 40 {
			rows = append(rows, d.write(t, event("t", keyOfLane(uint8(i*6)), i))...)
		}
		for _, cut := range []int{0, 7, 128, 255} {
			var lanes driver.Lanes
			for lane := range cut + 1 {
				lanes.Add(uint8(lane))
			}
			var want []storeapi.Row
			for _, r := range rows {
				if lanes.Has(storeapi.LaneOf(r.Key.Key, r.EventID)) {
					want = append(want, r)
				}
			}
			got := d.fetch(t, storeapi.FetchQuery{Lanes: &lanes})
			same(t, "rows", got.Rows, want)
			got = d.fetch(t, storeapi.FetchQuery{Lanes: &lanes, Floors: map[string]storeapi.RowID{"t": rows[0].ID}, High: rows[len(rows)-1].ID})
			same(t, "rows with floors", got.Rows, want)
		}
		if f := d.fetch(t, storeapi.FetchQuery{Lanes: &driver.Lanes{}}); len(f.Rows) != 0 || f.More {
			t.Error("rows of no lane")
		}
	}},
	{"Due are closed keys whose head's retry_at has come, the earliest first", func(t *testing.T, d *desk) {
		rows := d.write(t, event("t", "a", 1), event("t", "b", 1), event("t", "c", 1), event("t", "d", 1), event("u", "e", 1), event("t", "", 1))
		d.mark(t, rows[0], storeapi.HeldRetry, 0)
		time.Sleep(5 * time.Millisecond) // the order of retry_at, which SQLite keeps in milliseconds
		d.mark(t, rows[1], storeapi.HeldRetry, 0)
		d.mark(t, rows[2], storeapi.HeldBlocked, 0)
		d.mark(t, rows[3], storeapi.HeldRetry, time.Hour)
		time.Sleep(5 * time.Millisecond)
		d.mark(t, rows[4], storeapi.HeldRetry, 0)
		time.Sleep(5 * time.Millisecond)
		d.mark(t, rows[5], storeapi.HeldRetry, 0)
		time.Sleep(5 * time.Millisecond)
		f := d.fetch(t, storeapi.FetchQuery{})
		want := []storeapi.Key{{Topic: "t", Key: "a"}, {Topic: "t", Key: "b"}, {Topic: "u", Key: "e"}, {Topic: "t"}}
		if !slices.Equal(f.Due, want) {
			t.Errorf("due %v, want %v", f.Due, want)
		}
		if f.Next < 59*time.Minute || f.Next > time.Hour {
			t.Errorf("next in %v, want an hour", f.Next)
		}
		if got := d.fetch(t, storeapi.FetchQuery{Without: []string{"t"}}).Due; !slices.Equal(got, want[2:3]) {
			t.Errorf("due without topic t: %v", got)
		}
		if d.Caps.Lanes {
			var lanes driver.Lanes
			lanes.Add(storeapi.LaneOf("b", rows[1].EventID))
			for _, k := range d.fetch(t, storeapi.FetchQuery{Lanes: &lanes}).Due {
				if k.Key != "" && !lanes.Has(storeapi.LaneOf(k.Key, rows[1].EventID)) {
					t.Errorf("due of another lane: %v", k)
				}
			}
		}
	}},
	{"Next is 0 when nothing is waiting", func(t *testing.T, d *desk) {
		rows := d.write(t, event("t", "a", 1))
		d.mark(t, rows[0], storeapi.HeldBlocked, 0)
		if f := d.fetch(t, storeapi.FetchQuery{}); f.Next != 0 || f.Scheduled || len(f.Due) != 0 {
			t.Errorf("next %v, scheduled %v, due %v", f.Next, f.Scheduled, f.Due)
		}
	}},
	{"Paused are the topics and destinations that operators paused", func(t *testing.T, d *desk) {
		c := storeapi.Control{Kind: "topic", Name: "t", By: "me", Reason: `a "good" one`}
		d.Pause(t, c)
		rows := d.write(t, event("t", "k", 1))
		f := d.fetch(t, storeapi.FetchQuery{})
		if len(f.Paused) != 1 || f.Paused[0].Since.IsZero() {
			t.Fatalf("paused %+v", f.Paused)
		}
		f.Paused[0].Since = time.Time{}
		if f.Paused[0] != c {
			t.Errorf("paused %+v, want %+v", f.Paused[0], c)
		}
		same(t, "rows: the relay decides", f.Rows, rows)
	}},
	{"SetPaused pauses as an operator does, and leaves an operator's pause as it is", func(t *testing.T, d *desk) {
		store := d.Store
		d.Pause(t, storeapi.Control{Kind: "topic", Name: "t", By: "me"})
		for _, kind := range []string{"destination", "topic"} {
			if err := store.SetPaused(t.Context(), storeapi.Control{Kind: kind, Name: "t", By: "relay", Reason: "gone ü"}); err != nil {
				t.Fatal(err)
			}
		}
		f := d.fetch(t, storeapi.FetchQuery{})
		slices.SortFunc(f.Paused, func(a, b storeapi.Control) int { return strings.Compare(a.Kind, b.Kind) })
		if len(f.Paused) != 2 || f.Paused[0].By != "relay" || !strings.HasPrefix(f.Paused[0].Reason, "gone") || f.Paused[1].By != "me" {
			t.Errorf("paused %+v", f.Paused)
		}
	}},
	{"Server is the identity of Open, Now the database's clock", func(t *testing.T, d *desk) {
		server, err := d.Store.Open(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		f := d.fetch(t, storeapi.FetchQuery{})
		if f.Server != server.Identity {
			t.Errorf("server %q, at open %q", f.Server, server.Identity)
		}
		if off := time.Since(f.Now).Abs(); off > time.Minute {
			t.Errorf("now is %v off on one machine", off)
		}
	}},
	{"the times of a row are the database's", func(t *testing.T, d *desk) {
		d.write(t, event("t", "k", 1))
		f := d.fetch(t, storeapi.FetchQuery{})
		r := f.Rows[0]
		if age := f.Now.Sub(r.Queued); age < -time.Millisecond || age > time.Minute {
			t.Errorf("age %v", age)
		}
		if !r.Available.IsZero() || r.Created.IsZero() {
			t.Errorf("available %v, created %v", r.Available, r.Created)
		}
	}},
}
