package rules

import (
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestRetryWait_PastAndImplausibleTimesAreDue(t *testing.T) {
	for ahead, want := range map[int64]int64{-1: 0, 0: 0, 1: 1, 10: 10, 11: 0} {
		equal(t, RetryWait(ahead, 10), want)
	}
}

func TestHeld_Admit(t *testing.T) {
	for name, c := range map[string]struct {
		row      Held
		n        int
		admitted bool
		read     storeapi.KeyRead
	}{
		"due":                  {n: 1, admitted: true},
		"blocked head":         {row: Held{Blocked: true}, read: storeapi.KeyRead{Blocked: true}},
		"waiting head":         {row: Held{Wait: time.Second}, read: storeapi.KeyRead{Wait: time.Second}},
		"blocked later row":    {row: Held{Blocked: true}, n: 1},
		"due at the limit":     {n: 2, read: storeapi.KeyRead{More: true}},
		"waiting at the limit": {row: Held{Wait: time.Second}, n: 2},
		"behind an unheld row": {row: Held{BehindUnheld: true}, read: storeapi.KeyRead{More: true}},
	} {
		t.Run(name, func(t *testing.T) {
			var read storeapi.KeyRead
			equal(t, c.row.Admit(&read, c.n, 2), c.admitted)
			equal(t, read, c.read)
		})
	}
}

func TestBudget_OnlyTheFirstRowMayExceedIt(t *testing.T) {
	b := Budget{Left: 10}
	equal(t, []bool{b.Take(11), b.Take(0)}, []bool{true, false})
	b = Budget{Left: 10}
	equal(t, []bool{b.Take(0), b.Take(11), b.Take(10), b.Take(1)}, []bool{true, false, true, false})
}

func TestRowSize_CountsPayloadAndHeaders(t *testing.T) {
	equal(t, RowSize(&storeapi.Row{Payload: make([]byte, 100), Headers: map[string]string{"a": "bc"}}), 256+100+35)
}

func TestSaturate_StaysWithinTheColumn(t *testing.T) {
	equal(t, []int32{Saturate(-1), Saturate(7), Saturate(math.MaxInt)}, []int32{0, 7, math.MaxInt32})
}

func TestLockOrder_LeavesItsInputUnchanged(t *testing.T) {
	refs := []storeapi.Ref{{ID: storeapi.IntID(2)}, {ID: storeapi.IntID(1)}}
	got := LockOrder(refs, func(r *storeapi.Ref) *storeapi.Ref { return r })
	equal(t, Integers([]storeapi.RowID{got[0].ID, got[1].ID, refs[0].ID}), []int64{1, 2, 2})
}

func TestUUIDTexts_HasAllFourForms(t *testing.T) {
	equal(t, UUIDTexts([]storeapi.RowID{{Hi: 0xa, Lo: 0xb}}), []string{
		"00000000-0000-000a-0000-00000000000b", "000000000000000a000000000000000b",
		"00000000-0000-000A-0000-00000000000B", "000000000000000A000000000000000B",
	})
}
