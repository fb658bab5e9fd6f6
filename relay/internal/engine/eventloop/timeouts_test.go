package eventloop

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

func TestTimeouts_ASlowStatementThatBlocksTheLeaseGetsItsFullTime(t *testing.T) {
	t.Parallel()
	const short, full = 8 * time.Second, 30 * time.Second
	for between, want := range map[error]time.Duration{nil: full, context.DeadlineExceeded: short} {
		synctest.Test(t, func(t *testing.T) {
			limits := Timeouts{short: short}
			for range 2 {
				began := time.Now()
				time.Sleep(short)
				_ = limits.LeaseReturned(began, context.DeadlineExceeded)
				limits.Returned(began, short)
				time.Sleep(time.Second)
				_ = limits.LeaseReturned(time.Now(), between)
			}
			if got := limits.Limit(full, time.Now()); got != want {
				t.Errorf("with the result %v of the renewals between: limit %v, want %v", between, got, want)
			}
		})
	}
}

// No renewal starts during a competing claim, so none has failed when a silent claim times out.
func TestTimeouts_OnlyALaterRenewalProvesThatAStatementWasSlow(t *testing.T) {
	t.Parallel()
	const short, full = 8 * time.Second, time.Minute
	for renewal, want := range map[time.Duration]time.Duration{-time.Second: short, short: full} {
		limits, began := Timeouts{short: short}, time.Now()
		limits.Returned(began, short)
		_ = limits.LeaseReturned(began.Add(renewal), nil)
		if got := limits.Limit(full, began.Add(short)); got != want {
			t.Errorf("with a renewal %v after the statement began: limit %v, want %v", renewal, got, want)
		}
	}
}

func TestTimeouts_WritesThatHangBesideReadsPointToTheDisk(t *testing.T) {
	t.Parallel()
	for _, reads := range []bool{false, true} {
		limits := Timeouts{short: 8 * time.Second}
		if reads {
			limits.Read()
		}
		hint := errclass.HintOf(limits.LeaseReturned(time.Now(), context.DeadlineExceeded))
		if !strings.Contains(hint, "disk") || strings.Contains(hint, "answers reads") != reads {
			t.Errorf("with reads %v, the hint is %q", reads, hint)
		}
	}
}
