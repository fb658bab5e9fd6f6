package mysql

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// newOverlapFixture has a delivered batch of one key, whose rows are not in the order of their ids.
func newOverlapFixture(t *testing.T, d *database, rows int) rangeFixture {
	s := newSetup(t, d, outbox.Names{})
	f := rangeFixture{setup: s, store: s.open(t)}
	s.write(t, slices.Repeat([]outbox.Event{{Topic: "orders", Key: "a", Payload: []byte("{}")}}, rows)...)
	fetchRows(t, f.store, storeapi.FetchQuery{Rows: 1}) // the store learns the size of a row
	for _, r := range slices.Backward(fetchRows(t, f.store, storeapi.FetchQuery{Rows: rows}).Rows) {
		f.batch.Delivered = append(f.batch.Delivered, r.Ref)
	}
	if len(f.batch.Delivered) != rows {
		t.Fatalf("fetched %d rows of %d", len(f.batch.Delivered), rows)
	}
	f.store.db.pool.Settling(rows)
	must(t, f.store.db.run(t.Context(), report, "DO 0"))
	return f
}

// lowest returns the id of the nth lowest row of an overlap fixture.
func (f rangeFixture) lowest(n int) int64 {
	return f.batch.Delivered[len(f.batch.Delivered)-n].ID.Int()
}

func (f rangeFixture) settleAll(t *testing.T, missed, pending, kept int) {
	t.Helper()
	if got, err := f.store.Settle(t.Context(), f.batch); err != nil || got.Missed != missed || got.History != nil {
		t.Errorf("%+v, %v", got, err)
	}
	if p, k := f.Count(t, "SELECT COUNT(*) FROM {{outbox}}"), f.Count(t, "SELECT COUNT(*) FROM {{delivered}}"); p != pending || k != kept {
		t.Errorf("%d pending and %d kept, want %d and %d", p, k, pending, kept)
	}
	const reordered = "SELECT COUNT(*) FROM (SELECT id < LAG(id) OVER (ORDER BY delivered_at, id) AS late FROM {{delivered}}) h WHERE late"
	if f.Count(t, reordered) > 0 {
		t.Error("the history is out of order")
	}
}

func TestOverlap_SettlesNoRowBeforeALowerOne(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		f := newOverlapFixture(t, d, overlapRows)
		locker, err := f.DB.BeginTx(t.Context(), nil)
		must(t, err)
		f.writer = locker
		f.inWriter(t, bind("UPDATE {{outbox}} SET attempts = 1 WHERE id = ?", f.lowest(400)))
		must(t, f.store.db.on(t.Context(), work, func(ctx context.Context, c *conn) error {
			left, err := f.store.settler.overlap(ctx, c, f.batch, true)
			if len(left) != overlapRows {
				t.Errorf("%d rows are left of %d", len(left), overlapRows)
			}
			return err
		}))
		f.expect(t, overlapRows, 0)
		must(t, locker.Rollback())
		f.settleAll(t, 0, 0, overlapRows)
		f.settleAll(t, overlapRows, 0, overlapRows)
	})
}

func TestOverlap_SettlesWhatOneConnectionWould(t *testing.T) {
	tier.Full(t)
	onBoth(t, func(t *testing.T, d *database) {
		t.Run("a large batch", func(t *testing.T) {
			newOverlapFixture(t, d, 10*overlapRows).settleAll(t, 0, 0, 10*overlapRows)
		})
		for half, n := range map[string]int{"lower": 10, "upper": overlapRows - 10} {
			t.Run("another event in the "+half+" half", func(t *testing.T) {
				f := newOverlapFixture(t, d, overlapRows)
				f.Exec(t, bind("UPDATE {{outbox}} SET event_id = UUID() WHERE id = ?", f.lowest(n)))
				f.settleAll(t, 1, 1, overlapRows-1)
			})
			t.Run("the history refuses the "+half+" half", func(t *testing.T) {
				f := newOverlapFixture(t, d, overlapRows)
				f.Exec(t, bind("ALTER TABLE {{delivered}} ADD CHECK (id <> ?)", f.lowest(n)))
				got, err := f.store.Settle(t.Context(), f.batch)
				if err != nil || got.Missed != 0 || !errors.Is(got.History, errclass.ErrNoHistory) {
					t.Errorf("%+v, %v", got, err)
				}
				f.expect(t, 0, n/(overlapRows/2)*(overlapRows/2))
			})
		}
	})
}

func TestOverlap_FreesItsLocksIfTheLowerHalfIsStuck(t *testing.T) {
	tier.Full(t)
	onBoth(t, func(t *testing.T, d *database) {
		f := newOverlapFixture(t, d, overlapRows)
		plan, _ := planRanges(f.batch)
		before := f.store.db.pool.Acquired()
		finish := f.store.settler.prepare(t.Context(), plan, true, "UTC_TIMESTAMP(6)")
		eventually(t, "the upper half begins", func() bool { return f.store.db.pool.Acquired() > before })
		must(t, f.store.db.run(t.Context(), report, "DO 0")) // waits until the upper half has given up
		f.Exec(t, "UPDATE {{outbox}} SET attempts = 1")
		if finish(true) {
			t.Error("it claims to have committed")
		}
		f.expect(t, overlapRows, 0)
	})
}
