package storetest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/outbox"
)

// RefusedType is the type of the events whose copies [Caps].RefuseCopies makes the database refuse.
const RefusedType = "refused"

// branched records branches for the topic t, and skips the test unless the store is a Splitter.
func (d *desk) branched(t testing.TB, branches ...string) one {
	t.Helper()
	s := one{d.splitter(t)}
	setBranches(t, s, branches)
	return s
}

// setBranches calls SetBranches for the topic t, and checks for which names it waits.
func setBranches(t testing.TB, s one, branches []string, waitsFor ...string) {
	t.Helper()
	if waiting, err := s.SetBranches(t.Context(), "t", branches); err != nil || !slices.Equal(waiting, waitsFor) {
		t.Fatalf("set branches %v: waits for %v, want %v; %v", branches, waiting, waitsFor, err)
	}
}

// toAll is the split of rows of the topic t that gives each branch a copy.
func toAll(rows []storeapi.Row, branches ...string) storeapi.Split {
	s := storeapi.Split{Topic: "t", Branches: branches}
	for _, r := range rows {
		s.Rows = append(s.Rows, storeapi.SplitRow{Ref: r.Ref, Key: r.Key.Key, Branches: branches})
	}
	return s
}

// split fails the test if a row is refused.
func split(t testing.TB, store one, s storeapi.Split) {
	t.Helper()
	if refused, err := store.Split(t.Context(), s); err != nil || errors.Join(refused...) != nil {
		t.Fatalf("split: refused %v, %v", errors.Join(refused...), err)
	}
}

// copiesFor returns what the copies of rows for a branch look like.
func copiesFor(branch string, rows ...storeapi.Row) []storeapi.Row {
	rows = slices.Clone(rows)
	for i := range rows {
		rows[i].Topic = naming.CopyTopic(rows[i].Topic, branch)
	}
	return rows
}

// hasCopies checks that got has exactly the copies of want for a branch, in order.
func hasCopies(t testing.TB, got []storeapi.Row, branch string, want ...storeapi.Row) {
	t.Helper()
	same(t, "copies for "+branch, ofTopic(got, naming.CopyTopic("t", branch)), copiesFor(branch, want...))
}

func (d *desk) pending(t testing.TB) (rows []storeapi.Row) {
	t.Helper()
	for _, p := range d.Look(t).Pending {
		rows = append(rows, p.Row)
	}
	return rows
}

// hasControls checks the control table, apart from the times. A store may write guards.
func (d *desk) hasControls(t testing.TB, want ...storeapi.Control) {
	t.Helper()
	describe := func(controls []storeapi.Control) (lines []string) {
		for _, c := range controls {
			lines = append(lines, fmt.Sprintf("%s %q by %s: %s", c.Kind, c.Name, c.By, c.Reason))
		}
		slices.Sort(lines)
		return lines
	}
	if g, w := describe(d.Look(t).Controls), describe(want); !slices.Equal(g, w) {
		t.Errorf("controls:\n%s\nwant:\n%s", strings.Join(g, "\n"), strings.Join(w, "\n"))
	}
}

func recordOf(branches ...string) storeapi.Control { return onetopic.Listing(branches).Control("t") }

// refusing makes the database refuse copies, and records the branches a and b.
func (d *desk) refusing(t testing.TB) one {
	t.Helper()
	s := d.branched(t, "a", "b")
	if d.Caps.RefuseCopies == nil {
		t.Skip("this database refuses no copy")
	}
	d.Caps.RefuseCopies(t)
	return s
}

// outcomes has a letter for each row of a split: s if it is split, r if refused, b if behind that,
// and e if behind an earlier row.
func outcomes(refused []error) string {
	letters := make([]byte, len(refused))
	for i, err := range refused {
		switch {
		case err == nil:
			letters[i] = 's'
		case errors.Is(err, storeapi.ErrBehindRefused):
			letters[i] = 'b'
		case errors.Is(err, storeapi.ErrBehindEarlier):
			letters[i] = 'e'
		default:
			letters[i] = 'r'
		}
	}
	return string(letters)
}

var splitCases = []testcase{
	{"rows are replaced by their copies, in the given order, and not kept", func(t *testing.T, d *desk) {
		s := d.branched(t, "a", "b", "c")
		rows := d.write(t, event("t", "k", 0), event("t", "l", 1), event("t", "k", 2), event("t", "", 3), event("t", "k", 4), event("u", "k", 5))
		given := toAll([]storeapi.Row{rows[1], rows[3], rows[0], rows[2]}, "a", "b", "c")
		given.Rows[0].Branches, given.Rows[1].Branches, given.Rows[2].Branches = []string{"b"}, []string{"a", "b"}, []string{"a", "b"}
		split(t, s, given)
		f := d.fetch(t, storeapi.FetchQuery{})
		hasCopies(t, f.Rows, "a", rows[3], rows[0], rows[2])
		hasCopies(t, f.Rows, "b", rows[1], rows[3], rows[0], rows[2])
		hasCopies(t, f.Rows, "c", rows[2])
		same(t, "left", ofTopic(f.Rows, "t"), rows[4:5])
		if x := d.Look(t); len(x.Pending) != 10 || len(x.Delivered)+len(x.Dead) != 0 || x.Pending[1].ID != rows[5].ID {
			t.Errorf("pending %v, %d delivered, %d dead", names(d.pending(t)), len(x.Delivered), len(x.Dead))
		}
	}},
	{"a copy equals its row but for id and topic, and has no attempts and no hold", func(t *testing.T, d *desk) {
		s := d.branched(t, "a", "b")
		rows := events("t", "", 6)
		rows[0].Type, rows[0].ContentType, rows[0].SchemaVersion, rows[0].SubjectVersion = `mäde \ '?'`, "tëxt/plain", math.MaxInt32, 1<<53+1
		rows[0].Key.Key, rows[0].Headers = `ké \ '?' `, map[string]string{"ü": `"é\`, "": ""}
		if d.Caps.AnyKey {
			rows[0].Key.Key, rows[0].Type, rows[0].Headers["a"] = "🙂 ", "🙂", "🙂"
		}
		for b := range 256 {
			rows[0].Payload = append(rows[0].Payload, byte(b))
		}
		rows[1].Payload, rows[2].Payload, rows[3].Available = nil, []byte{}, time.Date(2020, 1, 2, 3, 4, 5, 678e6, time.UTC)
		rows[4] = rows[0]
		rows[4].Payload = bytes.Repeat(rows[0].Payload, 400)
		d.write(t, rows...)
		rows = d.fetch(t, storeapi.FetchQuery{}).Rows
		d.mark(t, rows[5], storeapi.HeldRetry, time.Hour)
		split(t, s, toAll(rows, "a", "b"))
		f := d.fetch(t, storeapi.FetchQuery{})
		for _, branch := range []string{"a", "b"} {
			got := ofTopic(f.Rows, naming.CopyTopic("t", branch))
			if len(got) != len(rows) {
				t.Fatalf("%d of %d copies for %s", len(got), len(rows), branch)
			}
			for i, want := range copiesFor(branch, rows...) {
				if want.ID, want.Digest = got[i].ID, got[i].Digest; !reflect.DeepEqual(got[i], want) {
					t.Errorf("copy %d:\n%.600s\nwant:\n%.600s", i, fmt.Sprintf("%+v", got[i]), fmt.Sprintf("%+v", want))
				}
			}
		}
		if f.Next != 0 || f.Scheduled || len(d.heldKeys(t)) != 0 {
			t.Errorf("next %v, scheduled %v, held keys %v", f.Next, f.Scheduled, d.heldKeys(t))
		}
	}},
	{"the copy of an event that was scheduled is due at once", func(t *testing.T, d *desk) {
		s := d.branched(t, "a")
		rows := d.schedule(t, 0)
		eventually(t, "due", func() bool { return d.fetch(t, storeapi.FetchQuery{}).Scheduled })
		split(t, s, toAll(rows, "a"))
		f := d.fetch(t, storeapi.FetchQuery{})
		if hasCopies(t, f.Rows, "a", rows...); f.Scheduled {
			t.Error("the copy waits for a promotion")
		}
	}},
	{"a row that is not as named is passed over, so a split can be repeated", func(t *testing.T, d *desk) {
		s := d.branched(t, "a", "b")
		rows := d.write(t, event("t", "l", 0), event("t", "m", 1), event("t", "k", 2), event("t", "", 3), event("t", "k", 4))
		given := toAll(rows, "a", "b")
		given.Rows[0].EventID, given.Rows[1].Generation, given.Rows[3].ID = outbox.NewID(), 1, storeapi.IntID(rows[4].ID.Int()+1000)
		split(t, s, given)
		split(t, s, given)
		split(t, s, toAll(nil, "a", "b"))
		got := d.pending(t)
		same(t, "left", ofTopic(got, "t"), []storeapi.Row{rows[0], rows[1], rows[3]})
		hasCopies(t, got, "a", rows[2], rows[4])
		hasCopies(t, got, "b", rows[2], rows[4])
	}},
	{"nothing is split unless the record has exactly the caller's branches", func(t *testing.T, d *desk) {
		s := d.branched(t)
		rows := d.write(t, event("t", "k", 0))
		for _, recorded := range [][]string{nil, {"a"}, {"a", "b", "c"}, {"A", "b"}} {
			setBranches(t, s, recorded)
			before := d.Look(t).Controls
			if _, err := s.Split(t.Context(), toAll(rows, "a", "b")); !errors.Is(err, storeapi.ErrOtherBranches) {
				t.Errorf("with the record %v: %v", recorded, err)
			}
			d.hasControls(t, before...)
			same(t, "pending", d.pending(t), rows)
		}
	}},
	{"two relays that split one key make each copy once, and in order", func(t *testing.T, d *desk) {
		stores := []one{d.branched(t, "a", "b"), {d.Connect(t).(storeapi.Splitter)}}
		rows := d.write(t, events("t", "k", 60)...)
		var relays sync.WaitGroup
		for i, s := range stores {
			relays.Go(func() {
				for part := range slices.Chunk(rows, 3+2*i) {
					_, err := s.Split(t.Context(), toAll(part, "a", "b"))
					for gaveWay(err) {
						_, err = s.Split(t.Context(), toAll(part, "a", "b"))
					}
					if err != nil {
						t.Errorf("split: %v", err)
						return
					}
				}
			})
		}
		relays.Wait()
		got := d.pending(t)
		same(t, "left", ofTopic(got, "t"), nil)
		hasCopies(t, got, "a", rows...)
		hasCopies(t, got, "b", rows...)
	}},
	{"of a split and a change that removes its branch, exactly one succeeds", func(t *testing.T, d *desk) {
		s, other := d.branched(t, "a"), one{d.Connect(t).(storeapi.Splitter)}
		for round, row := range d.write(t, events("t", "", 12)...) {
			var splitErr error
			var relays sync.WaitGroup
			relays.Go(func() { _, splitErr = s.Split(t.Context(), toAll([]storeapi.Row{row}, "a")) })
			waiting, err := other.SetBranches(t.Context(), "t", []string{"b"}[:round%2])
			if relays.Wait(); err != nil && !gaveWay(err) || splitErr != nil && !gaveWay(splitErr) && !errors.Is(splitErr, storeapi.ErrOtherBranches) {
				t.Fatalf("split: %v; set branches: %v", splitErr, err)
			}
			copies, changed := ofTopic(d.pending(t), naming.CopyTopic("t", "a")), err == nil && len(waiting) == 0
			if changed != errors.Is(splitErr, storeapi.ErrOtherBranches) && !gaveWay(splitErr) || (len(copies) == 1) != (splitErr == nil) {
				t.Fatalf("round %d: %d copies, split: %v, waiting for %v", round, len(copies), splitErr, waiting)
			}
			d.settle(t, storeapi.Settlement{Delivered: refs(copies)})
			setBranches(t, s, []string{"a"})
		}
	}},
	{"a split waits for no writer, and floors hide no copy", func(t *testing.T, d *desk) {
		s := d.branched(t, "a", "b")
		store, q := d.floored(t)
		rows := d.write(t, events("t", "k", 3)...)
		q = RaiseFloors(t, store, q, rows[2].ID)
		open := d.Begin(t)
		late := open.Insert(t, event("t", "l", 0))
		split(t, s, toAll(rows, "a", "b"))
		open.Commit(t)
		for range 3 {
			f := d.fetch(t, q)
			hasCopies(t, f.Rows, "a", rows...)
			hasCopies(t, f.Rows, "b", rows...)
			same(t, "the writer's event", ofTopic(f.Rows, "t"), late)
			q = askFloors(t, store, q)
		}
	}},
	{"a refused row gets no copy and holds up only its key", func(t *testing.T, d *desk) {
		s := d.refusing(t)
		var rows []storeapi.Row
		for i, key := range []string{"k", "k", "l", "", "k", "", "l", "m", "m", "l"} {
			rows = append(rows, event("t", key, i))
		}
		rows[1].Type, rows[3].Type, rows[7].Type, rows[8].Type = RefusedType, RefusedType, RefusedType, RefusedType
		rows = d.write(t, rows...)
		refused, err := s.Split(t.Context(), toAll(rows, "a", "b"))
		if got := outcomes(refused); err != nil || got != "srsrbssrbs" {
			t.Fatalf("outcomes %q, %v", got, err)
		}
		got := d.pending(t)
		same(t, "left", ofTopic(got, "t"), []storeapi.Row{rows[1], rows[3], rows[4], rows[7], rows[8]})
		hasCopies(t, got, "a", rows[0], rows[2], rows[5], rows[6], rows[9])
		hasCopies(t, got, "b", rows[0], rows[2], rows[5], rows[6], rows[9])
	}},
	{"if every row is refused, each has its cause", func(t *testing.T, d *desk) {
		s := d.refusing(t)
		rows := events("t", "", 20)
		for i := range rows {
			rows[i].Type = RefusedType
		}
		rows = d.write(t, rows...)
		if refused, err := s.Split(t.Context(), toAll(rows, "a", "b")); err != nil || outcomes(refused) != strings.Repeat("r", len(rows)) {
			t.Errorf("outcomes %q, %v", outcomes(refused), err)
		}
		same(t, "pending", d.pending(t), rows)
	}},
	{"a row is refused if the topic of a copy would be too long", func(t *testing.T, d *desk) {
		s, topic := d.branched(t), strings.Repeat("t", 255-len(naming.CopyTopic("", "a")))
		given := toAll(d.write(t, event(topic, "k", 0), event(topic, "k", 1), event(topic, "k", 2)), "a", "bb")
		given.Topic, given.Rows[0].Branches, given.Rows[2].Branches = topic, []string{"a"}, []string{"a"}
		if _, err := s.SetBranches(t.Context(), topic, given.Branches); err != nil {
			t.Fatal(err)
		}
		if refused, err := s.Split(t.Context(), given); err != nil || outcomes(refused) != "srb" {
			t.Errorf("outcomes %q, %v", outcomes(refused), err)
		}
		if got := d.pending(t); len(got) != 3 || got[2].Topic != naming.CopyTopic(topic, "a") {
			t.Errorf("pending %v", names(got))
		}
	}},
	{"thousands of rows keep their order, and their copies can be settled at once", func(t *testing.T, d *desk) {
		s := d.branched(t, "a", "b")
		rows := d.write(t, events("t", "k", 2600)...)
		split(t, s, toAll(rows, "a", "b"))
		got := d.fetchAll(t)
		hasCopies(t, got, "a", rows...)
		hasCopies(t, got, "b", rows...)
		if out := d.settle(t, storeapi.Settlement{Delivered: refs(got)}); out.Missed != 0 || len(d.pending(t)) != 0 {
			t.Errorf("missed %d, and %d are pending", out.Missed, len(d.pending(t)))
		}
	}},
	{"a hundred branches with the longest names each get their copies", func(t *testing.T, d *desk) {
		var branches []string
		for i := range 100 {
			branches = append(branches, fmt.Sprintf("%064d", i))
		}
		s := d.branched(t, branches...)
		rows := d.write(t, events("t", "k", 3)...)
		split(t, s, toAll(rows, branches...))
		got := d.pending(t)
		for _, branch := range branches {
			hasCopies(t, got, branch, rows...)
		}
		d.hasControls(t, recordOf(branches...))
		setBranches(t, s, nil, branches...)
	}},
	{"large payloads between small ones are copied whole and in order", func(t *testing.T, d *desk) {
		s := d.branched(t, "a", "b")
		rows := events("t", "k", 5)
		rows[1].Payload, rows[3].Payload = bytes.Repeat([]byte("1\x00\xff"), 1<<20), bytes.Repeat([]byte("3\xff\x00"), 1<<19)
		rows = d.write(t, rows...)
		split(t, s, toAll(rows, "a", "b"))
		got := d.pending(t)
		for _, branch := range []string{"a", "b"} {
			if !slices.EqualFunc(ofTopic(got, naming.CopyTopic("t", branch)), rows, func(a, b storeapi.Row) bool { return bytes.Equal(a.Payload, b.Payload) }) {
				t.Errorf("the payloads for %s differ: %v", branch, names(got))
			}
		}
	}},
}

// fetchAll fetches until nothing is left, as a relay with a large buffer does.
func (d *desk) fetchAll(t testing.TB) (rows []storeapi.Row) {
	t.Helper()
	for {
		skip := ids(rows)
		slices.SortFunc(skip, func(a, b storeapi.RowID) int { return cmp.Compare(a.Int(), b.Int()) })
		f := d.fetch(t, storeapi.FetchQuery{Skip: skip})
		if rows = append(rows, f.Rows...); !f.More {
			return rows
		}
	}
}
