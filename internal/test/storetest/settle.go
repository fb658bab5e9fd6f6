package storetest

import (
	"bytes"
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

var settleCases = []testcase{
	{"delivered rows leave the outbox for the history, whole", func(t *testing.T, d *desk) {
		r := event("t", "k", 1)
		r.Headers, r.Type = map[string]string{"a": "b"}, "made"
		rows := d.write(t, r, event("t", "k", 2))
		if out := d.settle(t, storeapi.Settlement{Delivered: refs(rows[:1])}); out.Missed != 0 {
			t.Errorf("missed %d", out.Missed)
		}
		x := d.Look(t)
		if len(x.Pending) != 1 || len(x.Delivered) != 1 || len(x.Dead) != 0 {
			t.Fatalf("pending %d, delivered %d, dead %d", len(x.Pending), len(x.Delivered), len(x.Dead))
		}
		g := x.Delivered[0]
		if g.ID != rows[0].ID || g.EventID != rows[0].EventID || !bytes.Equal(g.Payload, r.Payload) || g.Key != r.Key || g.Headers["a"] != "b" || g.Type != "made" {
			t.Errorf("history %+v", g)
		}
	}},
	{"without a history they are gone", func(t *testing.T, d *desk) {
		if d.Caps.NoRetention == nil {
			t.Skip("no such store")
		}
		rows := d.write(t, events("t", "k", 3)...)
		out, err := d.Caps.NoRetention(t).Settle(t.Context(), storeapi.Settlement{Delivered: refs(rows)})
		if x := d.Look(t); err != nil || out.Missed != 0 || len(x.Pending) != 0 || len(x.Delivered) != 0 {
			t.Errorf("%+v, %v, %d pending, %d delivered", out, err, len(x.Pending), len(x.Delivered))
		}
	}},
	{"S16 a row is changed only if id, event id and generation are all as named", func(t *testing.T, d *desk) {
		rows := d.write(t, events("t", "k", 2)...)
		wrong := []storeapi.Ref{rows[0].Ref, rows[0].Ref, rows[0].Ref}
		wrong[0].EventID = outbox.NewID()
		wrong[1].Generation = 1
		wrong[2].ID = storeapi.IntID(rows[1].ID.Int() + 1000)
		for _, ref := range wrong {
			out := d.settle(t, storeapi.Settlement{
				Delivered: []storeapi.Ref{ref},
				Marks:     []storeapi.Mark{{Ref: ref, Held: storeapi.HeldBlocked, Attempts: 9}},
				Dead:      []storeapi.Death{{Ref: ref}},
			})
			if out.Missed != 3 {
				t.Errorf("missed %d of 3", out.Missed)
			}
		}
		x := d.Look(t)
		if len(x.Pending) != 2 || x.Pending[0].Held != "" || x.Pending[0].Attempts != 0 {
			t.Errorf("pending %+v", x.Pending)
		}
		d.settle(t, storeapi.Settlement{Delivered: refs(rows[:1])})
		if out := d.settle(t, storeapi.Settlement{Delivered: refs(rows)}); out.Missed != 1 {
			t.Errorf("settled twice: missed %d, want 1", out.Missed)
		}
		if x := d.Look(t); len(x.Delivered) != 2 {
			t.Errorf("delivered %d", len(x.Delivered))
		}
	}},
	{"a repeated settlement copies nothing twice and leaves later events alone", func(t *testing.T, d *desk) {
		d.write(t, events("t", "", 3)...)
		rows := d.fetch(t, storeapi.FetchQuery{}).Rows
		batch := storeapi.Settlement{
			Marks:     []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldBlocked, Attempts: 1, Error: "no"}},
			Delivered: refs(rows[1:2]),
			Dead:      []storeapi.Death{{Ref: rows[2].Ref, Attempts: 1, Class: "permanent", Cause: "no"}},
		}
		d.settle(t, batch)
		later := d.write(t, events("t", "", 3)[1:]...) // they may get the ids of the rows that have left
		for _, when := range []string{"before their fetch", "after their fetch"} {
			out := d.settle(t, batch)
			if x := d.Look(t); out.Missed != 2 || len(x.Pending) != 3 || len(x.Delivered) != 1 || len(x.Dead) != 1 {
				t.Fatalf("%s: missed %d, pending %d, delivered %d, dead %d", when, out.Missed, len(x.Pending), len(x.Delivered), len(x.Dead))
			}
			same(t, when, d.fetch(t, storeapi.FetchQuery{}).Rows, later)
		}
	}},
	{"a row's failures are read as they were marked, and go with its last error", func(t *testing.T, d *desk) {
		rows := d.write(t, events("t", "k", 2)...)
		at := time.Date(2030, 1, 2, 3, 4, 5, 6e6, time.UTC)
		all := storeapi.Failures{Uncounted: 7, Crashes: storeapi.Crashes{Sends: 2, Survived: 1}, Wait: storeapi.Wait{Until: at, Held: at}, Running: true}
		for _, step := range []struct {
			mark storeapi.Mark
			want storeapi.Failures
		}{
			{storeapi.Mark{Error: "refused", Failures: all}, all},
			{storeapi.Mark{Held: storeapi.HeldRetry, Keep: true}, all},
			{storeapi.Mark{Held: storeapi.HeldRetry, Error: "refused again"}, storeapi.Failures{}},
			{storeapi.Mark{Held: storeapi.HeldRetry, Error: "refused", Failures: all}, all},
			{storeapi.Mark{Held: storeapi.HeldRetry}, storeapi.Failures{}},
		} {
			step.mark.Ref = rows[0].Ref
			d.settle(t, storeapi.Settlement{Marks: []storeapi.Mark{step.mark}})
			read := d.fetch(t, storeapi.FetchQuery{}).Rows
			if step.mark.Held != "" {
				read = d.readKey(t, "t", "k", 10).Rows
			}
			if len(read) == 0 || read[0].ID != rows[0].ID || read[0].Failures != step.want {
				t.Fatalf("after %+v: %+v", step.mark, read)
			}
		}
	}},
	{"a mark sets held, retry_at, attempts and last_error, as values", func(t *testing.T, d *desk) {
		rows := d.write(t, event("t", "k", 1))
		for range 2 { // repeated: the same
			d.settle(t, storeapi.Settlement{Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldRetry, After: time.Hour, Attempts: 3, Error: "no"}}})
		}
		r, _ := d.Look(t).record(rows[0])
		wait := time.Until(r.Retry)
		if r.Held != storeapi.HeldRetry || r.Attempts != 3 || r.LastError != "no" || wait < 59*time.Minute || wait > 61*time.Minute {
			t.Errorf("%+v", r)
		}
		d.settle(t, storeapi.Settlement{Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldBlocked, Attempts: 4, Error: "never"}}})
		if r, _ := d.Look(t).record(rows[0]); r.Held != storeapi.HeldBlocked || r.Attempts != 4 || r.LastError != "never" {
			t.Errorf("%+v", r)
		}
	}},
	{"a mark without Held changes attempts and error only", func(t *testing.T, d *desk) {
		rows := d.write(t, events("t", "k", 2)...)
		d.mark(t, rows[0], storeapi.HeldBlocked, 0)
		for _, r := range rows {
			d.settle(t, storeapi.Settlement{Marks: []storeapi.Mark{{Ref: r.Ref, Attempts: 7, Error: "e"}}})
		}
		a, _ := d.Look(t).record(rows[0])
		b, _ := d.Look(t).record(rows[1])
		if a.Held != storeapi.HeldBlocked || b.Held != "" || a.Attempts != 7 || b.Attempts != 7 || b.LastError != "e" {
			t.Errorf("%+v, %+v", a, b)
		}
	}},
	{"marking a held row behind changes nothing", func(t *testing.T, d *desk) {
		rows := d.write(t, event("t", "k", 1))
		d.mark(t, rows[0], storeapi.HeldBlocked, 0)
		d.mark(t, rows[0], storeapi.HeldBehind, 0)
		if r, _ := d.Look(t).record(rows[0]); r.Held != storeapi.HeldBlocked || r.Attempts != 1 || r.LastError != "refused" {
			t.Errorf("%+v", r)
		}
	}},
	{"S65 an error text can never fail an update", func(t *testing.T, d *desk) {
		for _, text := range []string{"a\x00b", "\xff\xfe", strings.Repeat("€", 1<<20), "→ ключ", "\xed\xa0\x80", "'; --"} {
			rows := d.write(t, event("t", "k", 1), event("t", "", 2))
			out := d.settle(t, storeapi.Settlement{
				Marks: []storeapi.Mark{{Ref: rows[0].Ref, Held: storeapi.HeldRetry, Attempts: 1, Error: text}},
				Dead:  []storeapi.Death{{Ref: rows[1].Ref, Attempts: 1, Class: "permanent", Cause: text}},
			})
			r, _ := d.Look(t).record(rows[0])
			if out.Missed != 0 || r.Attempts != 1 || r.LastError == "" {
				t.Errorf("error %.20q: missed %d, attempts %d, stored %.20q", text, out.Missed, r.Attempts, r.LastError)
			}
		}
	}},
	{"S27 a counter at its limit fails no batch", func(t *testing.T, d *desk) {
		rows := d.write(t, events("t", "", 100)...)
		var marks []storeapi.Mark
		for i, r := range rows {
			m := storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry, Attempts: 1}
			if i == 50 {
				m.Attempts = math.MaxInt
			}
			marks = append(marks, m)
		}
		if out := d.settle(t, storeapi.Settlement{Marks: marks}); out.Missed != 0 {
			t.Errorf("missed %d", out.Missed)
		}
		k := d.readKey(t, "t", "", 1000)
		if len(k.Rows) != 100 {
			t.Errorf("%d rows of 100", len(k.Rows))
		}
		if out := d.settle(t, storeapi.Settlement{Delivered: refs(rows)}); out.Missed != 0 {
			t.Errorf("missed %d", out.Missed)
		}
	}},
	{"dead rows leave the outbox for the dead letters, whole, with their cause", func(t *testing.T, d *desk) {
		r := event("t", "k", 1)
		r.Headers = map[string]string{"a": "b"}
		rows := d.write(t, r)
		out := d.settle(t, storeapi.Settlement{Dead: []storeapi.Death{{Ref: rows[0].Ref, Attempts: 4, Class: "permanent", Cause: "too large"}}})
		x := d.Look(t)
		if out.Missed != 0 || len(x.Pending) != 0 || len(x.Dead) != 1 {
			t.Fatalf("missed %d, pending %d, dead %d", out.Missed, len(x.Pending), len(x.Dead))
		}
		g := x.Dead[0]
		if g.Class != "permanent" || g.Cause != "too large" || g.Attempts != 4 || g.EventID != rows[0].EventID || !bytes.Equal(g.Payload, r.Payload) || g.Headers["a"] != "b" {
			t.Errorf("dead letter %+v", g)
		}
	}},
	{"dead letters are written only under the fence", func(t *testing.T, d *desk) {
		l := d.Store
		f, err := l.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "me"}, Claim: spec.ClaimLanes})
		if err != nil {
			t.Fatal(err)
		}
		rows := d.write(t, events("t", "", 3)...)
		stale := f
		stale.Epoch--
		out := d.settle(t, storeapi.Settlement{Fence: stale, Delivered: refs(rows[:1]), Dead: []storeapi.Death{{Ref: rows[1].Ref}}})
		if x := d.Look(t); out.Missed != 1 || len(x.Dead) != 0 || len(x.Delivered) != 1 || len(x.Pending) != 2 {
			t.Errorf("stale fence: missed %d, %d dead, %d delivered, %d pending", out.Missed, len(x.Dead), len(x.Delivered), len(x.Pending))
		}
		out = d.settle(t, storeapi.Settlement{Fence: f, Dead: []storeapi.Death{{Ref: rows[1].Ref, Class: "c", Cause: "c"}}})
		if x := d.Look(t); out.Missed != 0 || len(x.Dead) != 1 {
			t.Errorf("fence: missed %d, %d dead", out.Missed, len(x.Dead))
		}
	}},
	{"a lock on the dead letters holds their rows and stops no other outcome", func(t *testing.T, d *desk) {
		if d.Caps.LockDead == nil {
			t.Skip("the dead letters cannot be locked")
		}
		unlock := d.Caps.LockDead(t)
		defer unlock()
		ctx := t.Context()
		var deaths []storeapi.Death
		outcomes := func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
			death := storeapi.Death{Ref: rows[0].Ref, Attempts: 2, Class: "permanent", Cause: "too large"}
			deaths = append(deaths, death)
			return storeapi.Settlement{Dead: []storeapi.Death{death}, Delivered: refs(rows[1:])}
		}
		if claimer, ok := d.Store.(storeapi.Claimer); ok {
			d.write(t, events("t", "", 2)...)
			if n, err := claimer.Compete(ctx, storeapi.ClaimQuery{Rows: 2}, outcomes); n != (storeapi.Claimed{Rows: 2, Postponed: 1}) || err != nil {
				t.Fatalf("%+v, %v", n, err)
			}
		}
		if out, err := d.Store.Settle(ctx, outcomes(ctx, d.write(t, events("t", "", 2)...))); err != nil || out.Postponed != 1 {
			t.Fatalf("%+v, %v", out, err)
		}
		unlock()
		x := d.Look(t)
		if len(x.Pending) != len(deaths) || len(x.Delivered) != len(deaths) {
			t.Fatalf("pending %d, delivered %d, want %d of each", len(x.Pending), len(x.Delivered), len(deaths))
		}
		for _, r := range x.Pending {
			if r.Held != storeapi.HeldRetry || r.Attempts != 2 || !strings.Contains(r.LastError, "too large") {
				t.Errorf("%+v", r)
			}
		}
		if d.settle(t, storeapi.Settlement{Dead: deaths}); len(d.Look(t).Dead) != len(deaths) {
			t.Error("the rows are no dead letters after the lock has ended")
		}
	}},
	{"an empty settlement is nothing", func(t *testing.T, d *desk) {
		if out := d.settle(t, storeapi.Settlement{}); out.Missed != 0 {
			t.Error(out)
		}
	}},
	{"a settlement in any order of ids", func(t *testing.T, d *desk) {
		rows := d.write(t, events("t", "", 50)...)
		mixed := refs(rows)
		for i := range mixed {
			j := (i * 37) % len(mixed)
			mixed[i], mixed[j] = mixed[j], mixed[i]
		}
		if out := d.settle(t, storeapi.Settlement{Delivered: mixed}); out.Missed != 0 {
			t.Errorf("missed %d", out.Missed)
		}
	}},
}
