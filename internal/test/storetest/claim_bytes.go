package storetest

import (
	"bytes"
	"context"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// claimStopsAtBytes checks that Compete honours [storeapi.ClaimQuery].Bytes. Each claim must
// start with the first row that the previous claim left out.
func claimStopsAtBytes(t *testing.T, d *desk) {
	c := d.claimer(t)
	// A store may read small and large payloads, and each topic, with separate queries.
	sizes := []int{100, 100, 100, 5000, 100, 5000, 5000, 5000, 100, 100, 5000}
	rows := make([]storeapi.Row, len(sizes))
	for i, size := range sizes {
		rows[i] = event([]string{"t", "u"}[i%2], "", i)
		rows[i].Payload = append(rows[i].Payload, bytes.Repeat([]byte("."), size-len(rows[i].Payload))...)
	}
	rows = d.write(t, rows...)
	retry := rows[9] // A store may also read retries before older rows.
	d.mark(t, retry, storeapi.HeldRetry, 0)

	for _, step := range []struct {
		name  string
		bound int64
		want  int
	}{
		{"small payloads reach the bound exactly", 200, 2},
		{"a large payload passes the bound", 101, 2},
		{"large payloads reach the bound exactly", 10100, 3},
		{"the first payload passes the bound", 1, 1},
		{"the next payload passes it too", 1, 1},
		{"the payloads stay below the bound", 5101, 2},
	} {
		for _, r := range d.Look(t).Pending {
			held, attempts := storeapi.Held(""), 0
			if r.EventID == retry.EventID {
				held, attempts = storeapi.HeldRetry, 1
			}
			if r.Held != held || r.Attempts != attempts {
				t.Errorf("before %q: row %v is held as %q with %d attempts", step.name, r.ID, r.Held, r.Attempts)
			}
		}
		var got []storeapi.Row
		n, err := c.Compete(t.Context(), storeapi.ClaimQuery{Rows: 100, Bytes: step.bound}, func(ctx context.Context, claimed []storeapi.Row) storeapi.Settlement {
			got = claimed
			return deliverAll(ctx, claimed)
		})
		if n.Rows != step.want || err != nil {
			t.Fatalf("%s: claimed %d, want %d: %v", step.name, n.Rows, step.want, err)
		}
		same(t, step.name, got, rows[:n.Rows])
		rows = rows[n.Rows:]
	}
}
