package storetest_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/relay/memory"
)

// The reference implementation passes the suite; where the two disagree, one of
// them misreads the contract.
func TestMemory(t *testing.T) {
	t.Parallel()
	storetest.Run(t, func(t *testing.T) storetest.Harness {
		var refusing atomic.Bool
		s := memory.New(memory.Config{Retention: 24 * time.Hour, Sessions: true, CheckCopy: func(r storeapi.Row) error {
			if refusing.Load() && r.Type == storetest.RefusedType && r.Topic == naming.CopyTopic("t", "b") {
				return errors.New("a constraint is violated")
			}
			return nil
		}})
		return storetest.Harness{
			Connect: func(testing.TB) storeapi.Store { return s.Database.Connect() },
			Begin:   func(testing.TB) storetest.Tx { return memoryTx{s.Database.Begin()} },
			Look:    func(testing.TB) storetest.Tables { return look(s.Database) },
			Pause: func(_ testing.TB, c storeapi.Control) {
				c.Since = time.Now()
				s.Database.Pause(c)
			},
			Caps: storetest.Caps{
				Lanes: true, Writers: true, AnyKey: true, WithoutKeys: true, Probes: true, Floors: true, Resolve: "the rows' own",
				RefuseCopies: func(testing.TB) { refusing.Store(true) },
			},
		}
	})
}

type memoryTx struct{ tx *memory.Tx }

func (x memoryTx) Insert(_ testing.TB, rows ...storeapi.Row) []storeapi.Row {
	return x.tx.Insert(rows...)
}
func (x memoryTx) Rollback(testing.TB) { x.tx.Rollback() }
func (x memoryTx) Commit(t testing.TB) {
	if err := x.tx.Commit(); err != nil {
		t.Fatal(err)
	}
}

func look(d *memory.Database) (out storetest.Tables) {
	held := map[storeapi.RowID]memory.Held{}
	for _, h := range d.Held() {
		held[h.ID] = h
	}
	for _, r := range d.Pending() {
		h := held[r.ID]
		out.Pending = append(out.Pending, storetest.Record{Row: r, Held: h.State, Retry: h.RetryAt})
	}
	for _, r := range d.Delivered() {
		out.Delivered = append(out.Delivered, r.Row)
	}
	for _, r := range d.Dead() {
		out.Dead = append(out.Dead, storetest.Dead{Row: r.Row, Class: r.Class, Cause: r.Cause})
	}
	out.Controls = d.Controls()
	return out
}
