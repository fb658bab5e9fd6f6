package mysql

import (
	"errors"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

func TestSettle_AfterALackOfSpaceTheHistoryReturnsRowByRow(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "lacked_space"})
		store := s.open(t)
		settle := func() (storeapi.Settled, error) {
			for range 3 {
				s.write(t, outbox.Event{Topic: "orders", Key: "a", Payload: []byte("{}")})
			}
			var batch storeapi.Settlement
			for _, row := range fetchRows(t, store, storeapi.FetchQuery{Rows: 3}).Rows {
				batch.Delivered = append(batch.Delivered, row.Ref)
			}
			return store.Settle(t.Context(), batch)
		}
		if err := store.db.run(t.Context(), work, "SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114"); !errclass.IsNoSpace(err) {
			t.Fatal(err)
		}
		got, err := settle()
		if kept := s.Count(t, "SELECT COUNT(*) FROM {{delivered}}"); err != nil || kept != 0 || !errors.Is(got.History, errclass.ErrNoHistory) {
			t.Errorf("just after the lack, the history gets %d rows: %+v, %v", kept, got, err)
		}

		store.db.space.fullAt.Store(new(time.Now().Add(-noHistoryFor)))
		got, err = settle()
		if inserts := s.Count(t, "SELECT COUNT(DISTINCT delivered_at) FROM {{delivered}}"); err != nil || inserts != 3 || got.History != nil || got.Missed != 0 {
			t.Errorf("later, three rows take %d inserts: %+v, %v", inserts, got, err)
		}
		if left := s.Count(t, "SELECT COUNT(*) FROM {{outbox}}"); left != 0 {
			t.Errorf("%d rows are left", left)
		}
	})
}
