package cadence

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/text/instant"
)

// waitsAfter plays 200 rows a second with quick reads, and then some slow ones. It returns the waits
// that follow the last slow read and each quick one after it.
func waitsAfter(slowReads int, slow time.Duration) (waits []time.Duration) {
	const quick, before, after = 700 * time.Microsecond, 400, 20
	now, last := start, start
	s := newTestSchedule(now)
	s.SetNetwork(0)
	for i := range before + slowReads + after {
		sent, took := now, quick
		if i >= before && i < before+slowReads {
			took = slow
		}
		var q storeapi.FetchQuery
		s.BeginFetch(&q, false, sent)
		rows := int(sent.Sub(last) / (5 * time.Millisecond))
		last = last.Add(time.Duration(rows) * 5 * time.Millisecond)
		end := sent.Add(took)
		s.Fetched(Result{Query: &q, Reply: &storeapi.Fetched{Exempt: time.Millisecond}, Sent: sent, Taken: rows}, end)
		now = instant.Later(end, s.NextFetch(end))
		now = instant.Later(now, s.NextFetch(now))
		if i >= before+slowReads-1 {
			waits = append(waits, now.Sub(end))
		}
	}
	return waits
}

const usualWait = 5 * time.Millisecond

func TestBudget_OneSlowReadDelaysNoOther(t *testing.T) {
	t.Parallel()
	for _, slow := range []time.Duration{20 * time.Millisecond, 150 * time.Millisecond, 2 * time.Second} {
		for i, wait := range waitsAfter(1, slow) {
			if wait > usualWait {
				t.Errorf("wait %d after a read of %v lasts %v", i, slow, wait)
			}
		}
	}
}

func TestBudget_AQuickReadDoesNotPayForSlowOnes(t *testing.T) {
	t.Parallel()
	for slowReads := 2; slowReads < 30; slowReads++ {
		waits := waitsAfter(slowReads, 12*time.Millisecond)
		var paid time.Duration
		for _, wait := range waits[1:] {
			paid = max(paid, wait)
		}
		if paid > usualWait {
			t.Errorf("after %d slow reads, the waits are %v", slowReads, waits[:7])
		}
	}
}
