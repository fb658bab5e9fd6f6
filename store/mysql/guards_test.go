package mysql

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/outbox"
)

// The server leaves a transaction open after a refused statement, and would commit the rest.
func TestSettle_ARefusedDeadLetterUndoesTheSettlement(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, "INSERT INTO {{outbox}} (topic) VALUES ('t'), ('t')")
		s.Exec(t, "ALTER TABLE {{dead}} ADD CHECK (cause <> 'refused')")
		outcomes := func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
			return storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref}, Dead: []storeapi.Death{{Ref: rows[1].Ref, Class: "c", Cause: "refused"}}}
		}
		wantFailure := func(call string, err error) {
			t.Helper()
			if left := fetchRows(t, store, storeapi.FetchQuery{Rows: 10}).Rows; err == nil || len(left) != 2 {
				t.Fatalf("%s: %d rows are left, and the error is %v", call, len(left), err)
			}
		}
		_, err := store.Settle(t.Context(), outcomes(t.Context(), fetchRows(t, store, storeapi.FetchQuery{Rows: 10}).Rows))
		wantFailure("Settle", err)
		_, err = store.Compete(t.Context(), storeapi.ClaimQuery{Rows: 2}, outcomes)
		wantFailure("Compete", err)
	})
}

func TestOverlap_SettlesTheUpperHalfItselfWithoutASecondConnection(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		f := newOverlapFixture(t, d, overlapRows)
		taken, err := f.store.db.pool.Acquire(t.Context(), report)
		must(t, err)
		defer taken.Release()
		f.settleAll(t, 0, 0, overlapRows)
	})
}

// The first row's copy is refused in a round trip that is not the last, which deletes the originals.
func TestSplit_KeepsARowWhoseCopyIsRefusedInAnEarlyRoundTrip(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		const rows = maxText / inlineBytes * 2
		payload := []byte(`"` + strings.Repeat("x", inlineBytes/2) + `"`)
		s.write(t, outbox.Event{Topic: "t", Key: "refused", Type: "refused", Payload: payload})
		s.write(t, slices.Repeat([]outbox.Event{{Topic: "t", Key: "k", Payload: payload}}, rows)...)
		s.RefuseCopies(t)
		split := storeapi.Split{Topic: "t", Branches: []string{"b"}}
		_, err := onetopic.SetBranches(t.Context(), store, split.Topic, split.Branches)
		must(t, err)
		for _, r := range s.Look(t).Pending {
			split.Rows = append(split.Rows, storeapi.SplitRow{Ref: r.Ref, Key: r.Key.Key, Branches: split.Branches})
		}
		_, err = onetopic.Split(t.Context(), store, split)
		must(t, err)
		originals, copies := s.Count(t, "SELECT COUNT(*) FROM {{outbox}} WHERE topic = 't'"), s.Count(t, "SELECT COUNT(*) FROM {{outbox}} WHERE topic <> 't'")
		if originals != 1 || copies != rows {
			t.Errorf("%d originals and %d copies, want 1 and %d", originals, copies, rows)
		}
	})
}
