package storetest

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// rowLimit is the Limits.RowBytes of these cases. MySQL's type has room for a little more.
const rowLimit = 20000

func limited(t *testing.T) context.Context {
	return storeapi.WithLimits(t.Context(), storeapi.Limits{RowBytes: rowLimit})
}

var limitCases = []testcase{
	{"a part above RowBytes is not loaded, and its size is said", func(t *testing.T, d *desk) {
		long := strings.Repeat("x", 3*rowLimit)
		rows := events("t", "k", 7)
		rows[0].Payload = bytes.Repeat([]byte("x"), rowLimit)
		rows[1].Payload = bytes.Repeat([]byte("x"), rowLimit+1)
		rows[2].Payload = bytes.Repeat([]byte("x"), 1<<20) // compressed, it is below the limit
		rows[3].Type = long
		rows[4].Headers = map[string]string{"h": strings.Repeat("x", 1<<19)}
		want := []int64{0, rowLimit + 1, 1 << 20, 3 * rowLimit, 1 << 19, 0, 0}
		if !d.Caps.Adopted {
			rows[5].ContentType, want[5] = long, 3*rowLimit
		}
		rows = d.write(t, rows...)
		d.eachRead(limited(t), t, rows, func(how string, i int, r storeapi.Row) {
			size := r.Unloaded
			if rows[i].Headers != nil && size > want[i] && size < want[i]+16 {
				size = want[i] // their JSON text is a little longer
			}
			switch loaded := len(r.Payload) + len(r.Type) + len(r.ContentType) + len(r.Headers["h"]); {
			case size != want[i] || r.Flaw != "":
				t.Errorf("%s, row %d: unloaded %d, want %d; flaw %q", how, i, r.Unloaded, want[i], r.Flaw)
			case size > 0 && (loaded > 100 || r.Digest != 0):
				t.Errorf("%s, row %d: %d bytes were loaded, digest %d", how, i, loaded, r.Digest)
			case size == 0 && !bytes.Equal(r.Payload, rows[i].Payload):
				t.Errorf("%s, row %d: payload %.40q", how, i, r.Payload)
			}
		})
		same(t, "without a limit", d.readKey(t, "t", "k", 9).Rows, rows)
	}},
	{"an unloaded row does not count against the bytes of a fetch or a claim", func(t *testing.T, d *desk) {
		rows := slices.Concat(events("a", "k", 4), events("b", "k", 4))
		for _, i := range []int{1, 2, 5} {
			rows[i].Payload = bytes.Repeat([]byte("x"), 2<<20)
		}
		d.write(t, rows...)
		f, err := d.Fetch(limited(t), storeapi.FetchQuery{Rows: 100, Bytes: 8000})
		if len(f.Rows) != len(rows) || f.More || err != nil {
			t.Errorf("%d of %d rows, more %v, %v", len(f.Rows), len(rows), f.More, err)
		}
		if got := d.claim(limited(t), t, storeapi.ClaimQuery{Bytes: 8000}); len(got) != len(rows) {
			t.Errorf("claimed %d of %d rows", len(got), len(rows))
		}
	}},
	{"headers above 1 MiB are a flaw", func(t *testing.T, d *desk) {
		rows := events("t", "k", 2)
		rows[0].Headers = map[string]string{"h": strings.Repeat("x", 1<<20)}
		rows[1].Headers = map[string]string{"h": strings.Repeat("[", 1<<20-100)}
		d.eachRead(t.Context(), t, d.write(t, rows...), func(how string, i int, r storeapi.Row) {
			if r.Flaw != []string{"its headers are larger than 1 MiB", ""}[i] || len(r.Headers) != i {
				t.Errorf("%s, row %d: flaw %q, %d headers", how, i, r.Flaw, len(r.Headers))
			}
		})
	}},
	{"a retry_at beyond LongestWait is due on every path", func(t *testing.T, d *desk) {
		// Rows that really wait come before them in every order.
		near := d.write(t, events("t", "", 300)...)
		marks := make([]storeapi.Mark, len(near))
		for i, r := range near {
			marks[i] = storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry, After: 15 * time.Minute}
		}
		d.settle(t, storeapi.Settlement{Marks: marks})
		far := d.write(t, event("t", "", 1000), event("t", "far", 1))
		d.mark(t, far[0], storeapi.HeldRetry, 30*time.Minute)
		d.mark(t, far[1], storeapi.HeldRetry, 30*time.Minute)
		d.wantDue(t, 20*time.Minute, far, true)
	}},
	{"a retry_at within LongestWait waits on every path", func(t *testing.T, d *desk) {
		rows := d.write(t, event("t", "", 1), event("t", "k", 1))
		d.mark(t, rows[0], storeapi.HeldRetry, 48*time.Hour)
		d.mark(t, rows[1], storeapi.HeldRetry, 48*time.Hour)
		d.wantDue(t, 7*24*time.Hour, rows, false)
	}},
	{"an event for the year 9999 waits, and Next does not overflow", func(t *testing.T, d *desk) {
		rows := events("t", "k", 2)
		rows[0].Available = time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)
		rows[1].Available = time.Date(1000, 1, 1, 0, 0, 0, 0, time.UTC)
		rows = d.write(t, rows...)
		f := d.fetch(t, storeapi.FetchQuery{})
		same(t, "rows", f.Rows, rows[1:])
		if f.Scheduled || f.Next > 30*24*time.Hour || f.Next < 24*time.Hour && (f.Next != 0 || !d.Caps.Adopted) {
			t.Errorf("next %v, scheduled %v", f.Next, f.Scheduled)
		}
		r, err := d.Report(t.Context())
		if err != nil || r.ScheduledEvents != 1 || r.PendingEvents != 1 || r.OldestPendingSeconds < 0 {
			t.Errorf("report %+v, %v", r, err)
		}
	}},
	{"a claim without retries leaves them alone", func(t *testing.T, d *desk) {
		d.claimer(t)
		rows := d.write(t, events("t", "", 3)...)
		d.mark(t, rows[0], storeapi.HeldRetry, 0)
		d.mark(t, rows[1], storeapi.HeldRetry, 2*storeapi.LongestWait)
		same(t, "without retries", d.claim(t.Context(), t, storeapi.ClaimQuery{WithoutRetries: true}), rows[2:])
		same(t, "with retries", d.claim(t.Context(), t, storeapi.ClaimQuery{}), rows)
	}},
}

// claim returns what a competing claim gets, and leaves it as it is.
func (d *desk) claim(ctx context.Context, t *testing.T, q storeapi.ClaimQuery) (got []storeapi.Row) {
	t.Helper()
	q.Rows = 100
	_, err := d.claimer(t).Compete(ctx, q, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
		got = rows
		return storeapi.Settlement{}
	})
	if err != nil {
		t.Fatalf("claim: %v", err)
	}
	return got
}

// eachRead reads the rows of one key in every way that a relay does, and leaves them held.
func (d *desk) eachRead(ctx context.Context, t *testing.T, rows []storeapi.Row, check func(how string, i int, r storeapi.Row)) {
	t.Helper()
	all := func(how string, got []storeapi.Row, err error) {
		t.Helper()
		if err != nil || !slices.Equal(ids(got), ids(rows)) {
			t.Fatalf("%s: rows %v, want %v: %v", how, ids(got), ids(rows), err)
		}
		for i, r := range got {
			check(how, i, r)
		}
	}
	for how, peek := range map[string]bool{"fetch": false, "peek": true} {
		f, err := d.Fetch(ctx, storeapi.FetchQuery{Rows: 100, Bytes: 64 << 20, Peek: peek})
		all(how, f.Rows, err)
	}
	if _, ok := d.Store.(storeapi.Claimer); ok {
		all("claim", d.claim(ctx, t, storeapi.ClaimQuery{}), nil)
	}
	marks := make([]storeapi.Mark, len(rows))
	for i, r := range rows {
		marks[i] = storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry}
	}
	if out, err := d.Settle(ctx, storeapi.Settlement{Marks: marks}); out.Missed != 0 || err != nil {
		t.Fatalf("mark: missed %d, %v", out.Missed, err)
	}
	reads, err := d.ReadKeys(ctx, []storeapi.Key{rows[0].Key}, 100)
	if err != nil {
		t.Fatalf("read keys: %v", err)
	}
	all("read keys", reads[0].Rows, nil)
}

// wantDue checks whether held rows, each of another key, are due for a relay with the
// given longest wait.
func (d *desk) wantDue(t *testing.T, longest time.Duration, rows []storeapi.Row, due bool) {
	t.Helper()
	ctx := storeapi.WithLimits(t.Context(), storeapi.Limits{LongestWait: longest})
	f, err := d.Fetch(ctx, storeapi.FetchQuery{Rows: 10, Bytes: 1 << 20})
	if err != nil || f.Next <= 0 || f.Next > longest {
		t.Errorf("next %v, %v", f.Next, err)
	}
	held, _, err := d.HeldKeys(ctx, storeapi.Key{}, 100)
	if err != nil {
		t.Fatalf("held keys: %v", err)
	}
	for _, r := range rows {
		reads, err := d.ReadKeys(ctx, []storeapi.Key{r.Key}, 9)
		if err != nil {
			t.Fatalf("read keys: %v", err)
		}
		if k := reads[0]; slices.Equal(ids(k.Rows), []storeapi.RowID{r.ID}) != due || (k.Wait == 0) != due {
			t.Errorf("key %v: %d rows, wait %v", r.Key, len(k.Rows), k.Wait)
		}
		if slices.Contains(f.Due, r.Key) != due || slices.Contains(held, r.Key) != due {
			t.Errorf("key %v: due are %v, held keys are %v", r.Key, f.Due, held)
		}
	}
	if _, ok := d.Store.(storeapi.Claimer); !ok {
		return
	}
	if !due {
		rows = nil
	}
	same(t, "claimed", d.claim(ctx, t, storeapi.ClaimQuery{}), rows)
}
