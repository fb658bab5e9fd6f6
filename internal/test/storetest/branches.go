package storetest

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
)

// copiesWaitFor changes the record of the topic t, and checks for which branches the topic has copies.
func copiesWaitFor(t testing.TB, s one, record []string, branches ...string) {
	t.Helper()
	results, err := s.all.SetBranches(t.Context(), map[string]storeapi.Record{"t": onetopic.Listing(record)})
	if got := results["t"]; err != nil || len(got.Waiting) > 0 || !slices.Equal(got.WithCopies, branches) {
		t.Fatalf("%+v, want copies for %v; %v", got, branches, err)
	}
}

var branchCases = []testcase{
	{"a record's conditions are written, read and removed together with it", func(t *testing.T, d *desk) {
		s, other := d.splitter(t), &desk{Harness: d.Harness, Store: d.Connect(t)}
		set := func(records map[string]storeapi.Record) {
			t.Helper()
			if _, err := s.SetBranches(t.Context(), records); err != nil {
				t.Fatal(err)
			}
		}
		reads := func(want map[string]storeapi.Record) {
			t.Helper()
			for _, peek := range []bool{true, false, false, true} {
				if got := storeapi.RecordsOf(other.fetch(t, storeapi.FetchQuery{Peek: peek}).Paused); !maps.Equal(got, want) {
					t.Errorf("a fetch (peek %v) lists %q, want %q", peek, got, want)
				}
			}
			if lister, ok := other.Store.(storeapi.RecordLister); ok {
				if got, err := lister.Records(t.Context(), nil); err != nil || !maps.Equal(storeapi.RecordsOf(got), want) {
					t.Errorf("a look-up finds %q, want %q; %v", got, want, err)
				}
			}
		}
		first := storeapi.Record{List: "a,a:retired", Conditions: `{"a":{}}`, Overruled: "a"}
		second := storeapi.Record{List: "a,a:retired", Conditions: `{"a":{"type":"\"?'*é"}}`}
		d.write(t, copiesFor("a", event("waits", "k", 0))...)
		all := map[string]storeapi.Record{"replaced": first, "Replaced": first, "it's removed": first, "waits": first}
		set(all)
		reads(all)
		set(map[string]storeapi.Record{"replaced": second, "it's removed": {}, "waits": {List: "b", Conditions: `{"b":{}}`}})
		reads(map[string]storeapi.Record{"replaced": second, "Replaced": first, "waits": first})
		set(map[string]storeapi.Record{"it's removed": {List: "a"}})
		reads(map[string]storeapi.Record{"replaced": second, "Replaced": first, "waits": first, "it's removed": {List: "a"}})
	}},
	{"SetBranches brings back no retirement that an operator has undone", func(t *testing.T, d *desk) {
		const permitted = "a,a:retired,a:until:4000000000:retired,b"
		s, undone := d.splitter(t), storeapi.Record{List: "a,b"}
		for _, step := range []map[string]storeapi.Record{
			{"overruled": undone, "permitted": undone, "by the route": undone},
			{"overruled": {List: "a,a:retired,b,c", Overruled: "a"}, "permitted": {List: permitted}, "by the route": {List: "a,a:retired,b"}},
		} {
			if _, err := s.SetBranches(t.Context(), step); err != nil {
				t.Fatal(err)
			}
		}
		want := map[string]storeapi.Record{"overruled": {List: "a,b,c"}, "permitted": undone, "by the route": {List: "a,a:retired,b"}}
		if got := storeapi.RecordsOf(d.fetch(t, storeapi.FetchQuery{}).Paused); !maps.Equal(got, want) {
			t.Errorf("a fetch lists %q, want %q", got, want)
		}
	}},
	{"SetBranches writes, changes and removes the record", func(t *testing.T, d *desk) {
		s := d.branched(t)
		d.hasControls(t)
		for range 2 {
			setBranches(t, s, []string{"a", "b"})
			d.hasControls(t, recordOf("a", "b"))
		}
		setBranches(t, s, []string{"b", "c"})
		d.hasControls(t, recordOf("b", "c"))
		setBranches(t, s, nil)
		d.hasControls(t)
	}},
	{"every fetch after a split lists the record", func(t *testing.T, d *desk) {
		s, other := d.branched(t, "a", "b"), &desk{Harness: d.Harness, Store: d.Connect(t)}
		split(t, s, toAll(d.write(t, event("t", "k", 0)), "a", "b"))
		for _, peek := range []bool{true, true, false, false} {
			paused := other.fetch(t, storeapi.FetchQuery{Peek: peek}).Paused
			if len(paused) != 1 {
				t.Fatalf("peek %v: paused %+v", peek, paused)
			}
			if paused[0].Since = (time.Time{}); paused[0] != recordOf("a", "b") {
				t.Errorf("peek %v: the record is %+v", peek, paused[0])
			}
		}
	}},
	{"a new taker waits for the copies of vanished branches, ready or held", func(t *testing.T, d *desk) {
		s := d.branched(t, "a", "b", "c")
		split(t, s, toAll(d.write(t, event("t", "k", 0)), "a", "b", "c"))
		copies := d.pending(t)
		d.mark(t, ofTopic(copies, naming.CopyTopic("t", "b"))[0], storeapi.HeldBlocked, 0)
		for _, topic := range []string{"t", "t-", "T", naming.CopyTopic("tt", "x"), naming.CopyTopic("", "x"), "t@x", naming.CopyTopic(naming.CopyTopic("t", "x"), "y")} {
			d.write(t, event(topic, "k", 1))
		}
		setBranches(t, s, nil, "a", "b", "c")
		setBranches(t, s, []string{"c", "d"}, "a", "b")
		d.hasControls(t, recordOf("a", "b", "c"))

		setBranches(t, s, []string{"a", "b", "c", "d"})             // only adds
		setBranches(t, s, []string{"c"})                            // only removes
		setBranches(t, s, []string{"c", "d"}, "a", "b")             // the record no longer names them
		copiesWaitFor(t, s, []string{"a", "b", "c"}, "a", "b", "c") // they come back
		d.settle(t, storeapi.Settlement{Delivered: refs(copies)})
		copiesWaitFor(t, s, nil)
	}},
	{"a topic without a record waits for copies too, and gets no record meanwhile", func(t *testing.T, d *desk) {
		s := d.branched(t)
		d.write(t, copiesFor("a", event("t", "k", 0))...) // as a replay leaves it
		setBranches(t, s, nil, "a")
		setBranches(t, s, []string{"b"}, "a")
		d.hasControls(t)
	}},
	{"an operator's pause outlasts the branches", func(t *testing.T, d *desk) {
		s, pause := d.branched(t), storeapi.Control{Kind: "topic", Name: "t", By: "me", Reason: "mine"}
		d.Pause(t, pause)
		setBranches(t, s, []string{"a"})
		split(t, s, toAll(d.write(t, event("t", "k", 0)), "a"))
		d.hasControls(t, recordOf("a"), pause)
		d.settle(t, storeapi.Settlement{Delivered: refs(d.pending(t))})
		setBranches(t, s, nil)
		d.hasControls(t, pause)
	}},
	{"the copies of an event are held, kept and dead-lettered each by itself", func(t *testing.T, d *desk) {
		all := []string{"a", "b", "c", "d", "e", "f"}
		s := d.branched(t, all...)
		rows := d.write(t, event("t", "k", 0))
		split(t, s, toAll(rows, all...))
		copies := d.fetch(t, storeapi.FetchQuery{}).Rows
		slices.SortFunc(copies, func(a, b storeapi.Row) int { return strings.Compare(a.Topic, b.Topic) })
		out := d.settle(t, storeapi.Settlement{
			Delivered: refs(copies[:2]), Dead: []storeapi.Death{{Ref: copies[2].Ref}, {Ref: copies[3].Ref}},
			Marks: []storeapi.Mark{{Ref: copies[4].Ref, Held: storeapi.HeldBlocked}},
		})
		x := d.Look(t)
		if out.Missed != 0 || len(x.Delivered) != 2 || len(x.Dead) != 2 || len(x.Pending) != 2 {
			t.Fatalf("missed %d, delivered %d, dead %d, pending %d", out.Missed, len(x.Delivered), len(x.Dead), len(x.Pending))
		}
		same(t, "delivered", x.Delivered, copies[:2])
		same(t, "dead", []storeapi.Row{x.Dead[0].Row, x.Dead[1].Row}, copies[2:4])
		same(t, "ready", d.fetch(t, storeapi.FetchQuery{}).Rows, copies[5:])
	}},
	{"a settlement leaves the copy for another branch that has taken its id", func(t *testing.T, d *desk) {
		s := d.branched(t, "a", "b")
		if !d.Caps.TellsCopies {
			t.Skip("this store does not tell the copies of an event apart")
		}
		split(t, s, toAll(d.write(t, events("t", "k", 100)...), "a", "b"))
		got := d.fetch(t, storeapi.FetchQuery{}).Rows
		stale := refs(ofTopic(got, naming.CopyTopic("t", "a")))
		for i, r := range ofTopic(got, naming.CopyTopic("t", "b")) {
			stale[i].ID = r.ID
		}
		missed := d.settle(t, storeapi.Settlement{Delivered: stale}).Missed + d.settle(t, storeapi.Settlement{Delivered: stale[:1]}).Missed
		if left := len(d.pending(t)); missed != len(stale)+1 || left != len(got) {
			t.Errorf("missed %d of %d, and %d of %d are pending", missed, len(stale)+1, left, len(got))
		}
	}},
	{"Recall returns copies under their stored topics, and no dropped event", func(t *testing.T, d *desk) {
		s, a := d.branched(t, "a", "b"), d.Store.Archive()
		rows := d.write(t, events("t", "k", 2)...)
		split(t, s, toAll(rows[:1], "a", "b"))
		_, began := readCheckpoint(t, a, "shard")
		d.settle(t, storeapi.Settlement{Delivered: refs(d.pending(t)), Dropped: refs(rows[1:])})
		var got []storeapi.Row
		q := storeapi.RecallQuery{Since: began, Until: began.Add(time.Hour), Topic: func(name string) bool { return name != naming.CopyTopic("t", "b") }}
		if missing, err := a.Recall(t.Context(), q, func(r storeapi.Row) error { got = append(got, r); return nil }); err != nil || missing != "" {
			t.Fatalf("recall: missing %q, %v", missing, err)
		}
		same(t, "recalled", got, copiesFor("a", rows[0]))
	}},
	{"dropped and ignored rows have their note in the history, and others keep their last error", func(t *testing.T, d *desk) {
		rows := d.write(t, events("t", "", 100)...)
		d.mark(t, rows[1], storeapi.HeldRetry, 0)
		d.mark(t, rows[2], storeapi.HeldRetry, 0)
		dropped := []storeapi.Row{rows[0], rows[2], rows[3], rows[99]}
		if out := d.settle(t, storeapi.Settlement{Delivered: refs(rows), Dropped: refs(dropped), Ignored: refs(rows[4:6])}); out.Missed != 0 {
			t.Errorf("missed %d", out.Missed)
		}
		x := d.hasDropped(t, rows, dropped)
		if d.Caps.Adopted {
			return
		}
		if x.Delivered[1].LastError != "refused" {
			t.Errorf("the last error is %q", x.Delivered[1].LastError)
		}
		same(t, "ignored", slices.DeleteFunc(x.Delivered, func(r storeapi.Row) bool { return r.LastError != storeapi.IgnoredNote }), rows[4:6])
	}},
	{"a competing claim can drop rows", func(t *testing.T, d *desk) {
		c := d.claimer(t)
		rows := d.write(t, events("t", "k", 3)...)
		_, err := c.Compete(t.Context(), storeapi.ClaimQuery{Rows: 3}, func(_ context.Context, claimed []storeapi.Row) storeapi.Settlement {
			return storeapi.Settlement{Delivered: refs(claimed), Dropped: refs(claimed[1:2])}
		})
		if err != nil {
			t.Fatal(err)
		}
		d.hasDropped(t, rows, rows[1:2])
	}},
}

// hasDropped checks that all rows have left, and that exactly the dropped ones have the note. An
// adopted table that keeps its rows has no place for it.
func (d *desk) hasDropped(t testing.TB, all, dropped []storeapi.Row) Tables {
	t.Helper()
	x := d.Look(t)
	if len(x.Pending) != 0 || len(x.Delivered) != len(all) {
		t.Fatalf("pending %d, delivered %d of %d", len(x.Pending), len(x.Delivered), len(all))
	}
	if !d.Caps.Adopted {
		same(t, "dropped", slices.DeleteFunc(slices.Clone(x.Delivered), func(r storeapi.Row) bool { return r.LastError != storeapi.DroppedNote }), dropped)
	}
	return x
}
