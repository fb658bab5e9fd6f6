package admit

import (
	"testing"
	"time"
)

// First tries wait while retries go ahead, also for the answers, which take far longer than the gaps.
func TestBackpressure_SlowRefusalsDoNotProlongTheDoubt(t *testing.T) {
	t.Parallel()
	const answer = 200 * time.Millisecond
	var b Backpressure
	var doubted time.Duration
	now := time.Now()
	for i := 0; b.suspended.IsZero(); i++ {
		start, inDoubt := now, b.inDoubt()
		now = now.Add(b.gap())
		b.Start(now)
		if !inDoubt && i%2 == 0 {
			b.Accepted(false, false, now)
		} else {
			now = now.Add(answer)
			b.Refused(true, now)
		}
		if inDoubt {
			doubted += now.Sub(start)
		}
	}
	if doubted == 0 || doubted > mostWasted/3+2*answer {
		t.Errorf("retries went first for %v", doubted)
	}
}

// A receiver can refuse each event a few times without any limit. Pacing it only delays the others.
func TestBackpressure_RetriesThatPassInARowEndThePace(t *testing.T) {
	t.Parallel()
	var b Backpressure
	now := time.Now()
	for range 3 {
		b.Refused(false, now)
	}
	for range 4 {
		b.Accepted(true, false, now)
	}
	if gap := b.gap(); gap > 0 {
		t.Errorf("the gap is %v", gap)
	}
}
