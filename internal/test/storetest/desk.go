package storetest

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

// The helpers of the cases: each does one thing and fails the test if it does not
// work.

// event makes an event whose payload says which it is.
func event(topic, key string, n int) storeapi.Row {
	return storeapi.Row{Key: storeapi.Key{Topic: topic, Key: key}, Payload: fmt.Appendf(nil, "%s/%s/%d", topic, key, n)}
}

// events makes n of them.
func events(topic, key string, n int) []storeapi.Row {
	out := make([]storeapi.Row, n)
	for i := range out {
		out[i] = event(topic, key, i)
	}
	return out
}

// write commits events in one transaction.
func (d *desk) write(t testing.TB, rows ...storeapi.Row) []storeapi.Row {
	t.Helper()
	tx := d.Begin(t)
	out := tx.Insert(t, rows...)
	tx.Commit(t)
	return out
}

// schedule commits events that fall due soon, each so many milliseconds after a common
// moment. One that is written after its time is an ordinary event, so a machine that was
// too slow begins again with more time.
func (d *desk) schedule(t testing.TB, after ...int) []storeapi.Row {
	t.Helper()
	return d.scheduleRows(t, events("t", "k", len(after)), after...)
}

func (d *desk) scheduleRows(t testing.TB, given []storeapi.Row, after ...int) []storeapi.Row {
	t.Helper()
	for lead := 200 * time.Millisecond; ; lead *= 2 {
		tx, rows := d.Begin(t), slices.Clone(given)
		base := time.Now().Add(lead)
		for i, ms := range after {
			rows[i].Available = base.Add(time.Duration(ms) * time.Millisecond)
		}
		if rows = tx.Insert(t, rows...); time.Now().Before(base) {
			tx.Commit(t)
			return rows
		}
		tx.Rollback(t)
	}
}

// gaveWay reports whether a statement gave up waiting for a lock, as those on PostgreSQL
// do after a fixed few seconds: its holder got no processor. A deadlock has another code.
func gaveWay(err error) bool {
	var coded interface{ SQLState() string }
	return errors.As(err, &coded) && coded.SQLState() == "55P03"
}

// fetch with bounds that cut nothing, unless q has some.
func (d *desk) fetch(t testing.TB, q storeapi.FetchQuery) storeapi.Fetched {
	t.Helper()
	if q.Rows == 0 {
		q.Rows = 10000
	}
	if q.Bytes == 0 {
		q.Bytes = 64 << 20
	}
	f, err := d.Fetch(t.Context(), q)
	if err != nil {
		t.Fatalf("fetch: %v", err)
	}
	return f
}

func (d *desk) settle(t testing.TB, s storeapi.Settlement) storeapi.Settled {
	t.Helper()
	out, err := d.Settle(t.Context(), s)
	if err != nil {
		t.Fatalf("settle: %v", err)
	}
	if out.History != nil {
		t.Errorf("history: %v", out.History)
	}
	return out
}

// mark sets one row's state.
func (d *desk) mark(t testing.TB, r storeapi.Row, held storeapi.Held, after time.Duration) {
	t.Helper()
	m := storeapi.Mark{Ref: r.Ref, Held: held, After: after, Attempts: 1, Error: "refused", Keep: held == storeapi.HeldBehind}
	if out := d.settle(t, storeapi.Settlement{Marks: []storeapi.Mark{m}}); out.Missed != 0 {
		t.Fatalf("mark %s: missed", held)
	}
}

func (d *desk) readKey(t testing.TB, topic, key string, limit int) storeapi.KeyRead {
	t.Helper()
	out, err := d.ReadKeys(t.Context(), []storeapi.Key{{Topic: topic, Key: key}}, limit)
	if err != nil || len(out) != 1 {
		t.Fatalf("read keys: %d results, %v", len(out), err)
	}
	return out[0]
}

func (d *desk) heldKeys(t testing.TB) []storeapi.Key {
	t.Helper()
	keys, next, err := d.HeldKeys(t.Context(), storeapi.Key{}, 1000)
	if err != nil || next != (storeapi.Key{}) {
		t.Fatalf("held keys: next %v, %v", next, err)
	}
	return keys
}

func refs(rows []storeapi.Row) []storeapi.Ref {
	out := make([]storeapi.Ref, len(rows))
	for i := range rows {
		out[i] = rows[i].Ref
	}
	return out
}

func ids(rows []storeapi.Row) []storeapi.RowID {
	out := make([]storeapi.RowID, len(rows))
	for i := range rows {
		out[i] = rows[i].ID
	}
	return out
}

// same checks that got is want, event by event, in order.
func same(t testing.TB, what string, got, want []storeapi.Row) {
	t.Helper()
	if g, w := names(got), names(want); fmt.Sprint(g) != fmt.Sprint(w) {
		t.Errorf("%s: got %v, want %v", what, g, w)
	}
}

// names are the payloads, which say who is who.
func names(rows []storeapi.Row) []string {
	out := make([]string, len(rows))
	for i, r := range rows {
		out[i] = fmt.Sprintf("%s:%.40q", r.Topic, r.Payload)
	}
	return out
}

// ofTopic filters rows.
func ofTopic(rows []storeapi.Row, topic string) (out []storeapi.Row) {
	for _, r := range rows {
		if r.Topic == topic {
			out = append(out, r)
		}
	}
	return out
}

// eventually polls until the condition holds.
func eventually(t testing.TB, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(Patience); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within %v", what, Patience)
		}
	}
}

// keyOfLane finds a key of the lane.
func keyOfLane(lane uint8) string {
	for i := 0; ; i++ {
		if key := fmt.Sprintf("key %d", i); storeapi.LaneOf(key, outbox.ID{}) == lane {
			return key
		}
	}
}
