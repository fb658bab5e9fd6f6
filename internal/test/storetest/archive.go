package storetest

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// readCheckpoint returns a checkpoint and the database's time.
func readCheckpoint(t testing.TB, a storeapi.Archive, broker string) (text string, now time.Time) {
	t.Helper()
	err := a.Update(t.Context(), broker, func(stored string, at time.Time) string {
		text, now = stored, at
		return stored
	})
	if err != nil {
		t.Fatalf("read a checkpoint: %v", err)
	}
	return text, now
}

var archiveCases = []testcase{
	{"relays change a broker's checkpoint one at a time", func(t *testing.T, d *desk) {
		const updates = 3
		archives := []storeapi.Archive{d.Store.Archive(), d.Connect(t).Archive()}
		var relays sync.WaitGroup
		for _, a := range archives {
			relays.Go(func() {
				for range updates {
					if err := a.Update(t.Context(), "shard", func(text string, _ time.Time) string { return text + `\'` }); err != nil {
						t.Errorf("update: %v", err)
					}
				}
			})
		}
		relays.Wait()
		if text, _ := readCheckpoint(t, archives[0], "shard"); text != strings.Repeat(`\'`, updates*len(archives)) {
			t.Errorf("the checkpoint is %q", text)
		}
		if text, _ := readCheckpoint(t, archives[0], "Shard"); text != "" {
			t.Errorf("another broker's checkpoint is %q", text)
		}
	}},
	{"Recall returns delivered events as they were fetched, or says that it cannot", func(t *testing.T, d *desk) {
		a := d.Store.Archive()
		rows := append(events("t", "k", 4), event("other", "k", 0))
		rows[1].Type, rows[1].Headers, rows[1].SchemaVersion, rows[1].SubjectVersion = "changed", map[string]string{"a": "ü"}, 2, 7
		d.write(t, rows...)
		fetched := d.fetch(t, storeapi.FetchQuery{}).Rows
		want, delivered := ofTopic(fetched, "t")[:3], refs(ofTopic(fetched, "other"))
		_, began := readCheckpoint(t, a, "shard")
		q := storeapi.RecallQuery{Since: began, Until: began.Add(time.Hour), Lowest: a.Position(want[0].Ref), Topic: func(name string) bool { return name == "t" }}
		for _, r := range slices.Backward(want) {
			delivered, q.Lowest = append(delivered, r.Ref), min(q.Lowest, a.Position(r.Ref))
		}
		d.settle(t, storeapi.Settlement{Delivered: delivered})

		var got []storeapi.Row
		missing, err := a.Recall(t.Context(), q, func(r storeapi.Row) error { got = append(got, r); return nil })
		if err != nil || missing != "" {
			t.Fatalf("recall: missing %q, %v", missing, err)
		}
		same(t, "recalled", got, want)
		for i := range min(len(got), len(want)) {
			g, w := got[i], want[i]
			if identity(g) != identity(w) || g.Key != w.Key || g.Type != w.Type || g.ContentType != w.ContentType || !bytes.Equal(g.Payload, w.Payload) ||
				!maps.Equal(g.Headers, w.Headers) || g.SchemaVersion != w.SchemaVersion || g.SubjectVersion != w.SubjectVersion || !g.Created.Equal(w.Created) {
				t.Errorf("recalled %+v, want %+v", g, w)
			}
		}
		if d.Caps.NoRetention != nil {
			missing, err := d.Caps.NoRetention(t).Archive().Recall(t.Context(), q, func(storeapi.Row) error { return nil })
			if missing == "" || err != nil {
				t.Errorf("without a history: missing %q, %v", missing, err)
			}
		}
	}},
}

func identity(r storeapi.Row) string {
	if r.Identity != "" {
		return r.Identity
	}
	return r.EventID.String()
}
