package storetest

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// resolver returns the store as one, or skips the case.
func (d *desk) resolver(t *testing.T) storeapi.Resolver {
	t.Helper()
	r, ok := d.Store.(storeapi.Resolver)
	if !ok || d.Caps.Resolve == "" {
		t.Skip("this store is no relay.Resolver")
	}
	return r
}

func idsOf(rows []storeapi.Row) []storeapi.RowID {
	ids := make([]storeapi.RowID, len(rows))
	for i, r := range rows {
		ids[i] = r.ID
	}
	return ids
}

var resolveCases = []testcase{
	{"it answers for the asked rows, with the payload's bytes", func(t *testing.T, d *desk) {
		r := d.resolver(t)
		rows := events("t", "k", 5)
		rows[1].Payload, rows[2].Payload, rows[3].Payload = nil, []byte{}, []byte("\x00\xff\xfe\"")
		rows = d.write(t, rows...)
		got := map[storeapi.RowID][]byte{}
		server, err := r.Resolve(t.Context(), d.Caps.Resolve, idsOf(rows[1:]), func(id storeapi.RowID, payload []byte) error {
			if _, twice := got[id]; twice {
				t.Errorf("row %d twice", id.Int())
			}
			got[id] = bytes.Clone(payload)
			return nil
		})
		if err != nil || len(got) != 4 {
			t.Fatalf("%d of 4 rows, %v", len(got), err)
		}
		for _, row := range rows[1:] {
			p, ok := got[row.ID]
			if !ok || !bytes.Equal(p, row.Payload) || (p == nil) != (row.Payload == nil) {
				t.Errorf("row %d: %q, want %q", row.ID.Int(), p, row.Payload)
			}
		}
		if now := d.fetch(t, storeapi.FetchQuery{}).Server; server != now {
			t.Errorf("server %q, a fetch is from %q", server, now)
		}
	}},
	{"an error of the caller ends it", func(t *testing.T, d *desk) {
		r := d.resolver(t)
		rows := d.write(t, events("t", "k", 3)...)
		enough, times := errors.New("enough"), 0
		_, err := r.Resolve(t.Context(), d.Caps.Resolve, idsOf(rows), func(storeapi.RowID, []byte) error { times++; return enough })
		if !errors.Is(err, enough) || times != 1 {
			t.Errorf("%d rows, %v", times, err)
		}
		same(t, "rows", d.fetch(t, storeapi.FetchQuery{}).Rows, rows)
	}},
	{"a query that ctx ends hurts nothing else", func(t *testing.T, d *desk) {
		r := d.resolver(t)
		rows := d.write(t, events("t", "k", 3)...)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := r.Resolve(ctx, d.Caps.Resolve, idsOf(rows), func(storeapi.RowID, []byte) error { return nil }); err == nil {
			t.Error("no error after ctx was done")
		}
		same(t, "rows", d.fetch(t, storeapi.FetchQuery{}).Rows, rows)
	}},
	{"several run at once, beside the other methods", func(t *testing.T, d *desk) {
		r := d.resolver(t)
		rows := d.write(t, events("t", "k", 20)...)
		var group sync.WaitGroup
		for range 6 {
			group.Go(func() {
				for range 5 {
					n := 0
					_, err := r.Resolve(t.Context(), d.Caps.Resolve, idsOf(rows), func(storeapi.RowID, []byte) error { n++; return nil })
					if err != nil || n != len(rows) {
						t.Errorf("%d rows, %v", n, err)
					}
				}
			})
		}
		same(t, "rows", d.fetch(t, storeapi.FetchQuery{}).Rows, rows)
		group.Wait()
	}},
}
