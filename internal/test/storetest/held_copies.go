package storetest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// A store may keep held copies in a form of their own. The cases check that no caller can tell.

// CheckHeldCopies checks that a held copy is stored with its true state, and that the store also
// reads the form of the fifth release, in which every held copy is blocked.
func (s SQL) CheckHeldCopies(t testing.TB, store storeapi.Store) {
	t.Helper()
	d := &desk{Harness: Harness{Begin: s.Begin}, Store: store}
	rows := d.write(t, copiesFor("a", events("t", "k", 3)...)...)
	for i, held := range []storeapi.Held{storeapi.HeldRetry, storeapi.HeldBehind, storeapi.HeldBlocked} {
		d.mark(t, rows[i], held, 0)
		if n := s.Count(t, `SELECT count(*) FROM {{outbox}} WHERE available_at IS NULL AND held = '`+string(held)+`'`); n != 1 {
			t.Errorf("%d copies are stored as %s, want 1", n, held)
		}
	}
	want := d.heldView(t, rows[0].Topic)
	s.Exec(t, `UPDATE {{outbox}} SET available_at = queued_at WHERE held = 'behind'`)
	s.Exec(t, `UPDATE {{outbox}} SET held = 'blocked'`)
	if got := d.heldView(t, rows[0].Topic); got != want {
		t.Errorf("in the earlier form:\n%s\nwant:\n%s", got, want)
	}
	d.settle(t, storeapi.Settlement{Delivered: refs(rows[:1])})
	d.mark(t, rows[1], storeapi.HeldBlocked, 0)
	if k := d.readKey(t, rows[0].Topic, "k", 10); !k.Blocked || len(k.Rows) > 0 {
		t.Errorf("a copy in the earlier form was not blocked: %+v", k)
	}
}

// twinKeys are the keys of the rows that a topic and its copies both have. The last two lie in the
// first and the last lane.
func twinKeys() []string { return []string{"", "", "k", "k", "k", keyOfLane(0), keyOfLane(255)} }

// heldView describes all that a store says about the held rows of a topic, without naming the topic.
func (d *desk) heldView(t testing.TB, topic string) string {
	t.Helper()
	var view strings.Builder
	keysOf := func(all []storeapi.Key) (keys []string) {
		for _, k := range all {
			if k.Topic == topic {
				keys = append(keys, k.Key)
			}
		}
		return slices.Compact(slices.Sorted(slices.Values(keys)))
	}
	for _, key := range slices.Compact(twinKeys()) {
		k := d.readKey(t, topic, key, 10)
		fmt.Fprintf(&view, "key %q: open %v, blocked %v, waits %v, more %v", key, k.Open, k.Blocked, k.Wait > 0, k.More)
		for _, r := range k.Rows {
			fmt.Fprintf(&view, ", %s (%d, %q, %q)", r.Payload, r.Attempts, r.LastError, r.Flaw)
		}
		view.WriteString("\n")
	}
	fmt.Fprintf(&view, "held keys %q, due %q", keysOf(d.heldKeys(t)), keysOf(d.fetch(t, storeapi.FetchQuery{}).Due))
	if d.Caps.Lanes {
		for _, lane := range []uint8{0, 1, 255} {
			var lanes driver.Lanes
			lanes.Add(lane)
			due := keysOf(d.fetch(t, storeapi.FetchQuery{Lanes: &lanes}).Due)
			fmt.Fprintf(&view, ", in lane %d %q", lane, slices.DeleteFunc(due, func(key string) bool { return key == "" }))
		}
	}
	return view.String()
}

var heldCopyCases = []testcase{
	{"held copies are read like other held rows, after any marks", func(t *testing.T, d *desk) {
		d.branched(t)
		var rows []storeapi.Row
		for i, key := range twinKeys() {
			rows = append(rows, event("t", key, i))
		}
		rows[3].Available, rows[5].Available = time.Unix(1, 0), time.Unix(1, 0)
		plain, copies := d.write(t, rows...), d.write(t, copiesFor("a", rows...)...)
		marks := []storeapi.Mark{
			{Held: storeapi.HeldBehind, Keep: true},
			{Held: storeapi.HeldBehind, Keep: true},
			{Held: storeapi.HeldRetry, Attempts: 1, Error: "due"},
			{Held: storeapi.HeldRetry, After: time.Hour, Keep: true},
			{Held: storeapi.HeldBlocked, Attempts: 2, Error: "never"},
			{Held: storeapi.HeldBlocked, Keep: true},
			{Attempts: 3, Error: "noted"},
			{},
		}
		random := rand.New(rand.NewPCG(1, 2))
		for step := range 12 {
			var batch storeapi.Settlement
			for i := range rows {
				m := marks[random.IntN(len(marks))]
				for _, r := range []storeapi.Row{plain[i], copies[i]} {
					m.Ref = r.Ref
					batch.Marks = append(batch.Marks, m)
				}
			}
			d.settle(t, batch)
			if got, want := d.heldView(t, copies[0].Topic), d.heldView(t, "t"); got != want {
				t.Fatalf("step %d: the copies:\n%s\nthe other rows:\n%s", step, got, want)
			}
		}
	}},
	{"only a blocked copy counts as blocked, and a competing claim takes a due one", func(t *testing.T, d *desk) {
		d.branched(t)
		rows := d.write(t, copiesFor("a", event("t", "due", 0), event("t", "behind", 0), event("t", "blocked", 0))...)
		for i, held := range []storeapi.Held{storeapi.HeldRetry, storeapi.HeldBehind, storeapi.HeldBlocked} {
			d.mark(t, rows[i], held, 0)
		}
		if reporter, ok := d.Store.(storeapi.Reporter); ok {
			if r, err := reporter.Report(t.Context()); err != nil || r.HeldEvents != 3 || r.BlockedKeys != 1 {
				t.Errorf("%+v, %v", r, err)
			}
		}
		claimer, ok := d.Store.(storeapi.Claimer)
		if !ok {
			return
		}
		d.settle(t, storeapi.Settlement{Delivered: refs(rows[1:2])}) // a store may or may not claim a row that is behind
		var claimed []storeapi.Row
		_, err := claimer.Compete(t.Context(), 10, nil, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
			claimed = rows
			return storeapi.Settlement{Delivered: refs(rows)}
		})
		if err != nil {
			t.Fatal(err)
		}
		same(t, "claimed", claimed, rows[:1])
	}},
}
