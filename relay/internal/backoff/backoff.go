package backoff

import (
	"context"
	"math"
	"math/rand/v2"
	"time"

	"github.com/postrider/postrider/internal/instant"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// Backoff doubles from base to cap, with jitter upwards only, so that a wait is
// never shorter than it says.
type Backoff struct {
	Base, Cap time.Duration
	n         int
}

func (b *Backoff) Next() time.Duration {
	d := b.Cap
	if b.n < 32 { // later shifts would overflow into the past
		d = min(b.Base<<b.n, b.Cap)
	}
	if d <= 0 {
		d = b.Cap
	}
	b.n = min(b.n+1, 64)
	return d + JitterUp(d)
}

func (b *Backoff) Reset() { b.n = 0 }

func JitterUp(d time.Duration) time.Duration {
	if d < 10 {
		return 0
	}
	return rand.N(d / 10)
}

const (
	FirstRetry   = time.Second
	LongestRetry = time.Minute
	// MaxRetryWait bounds Retry.Longest.
	MaxRetryWait = 7 * 24 * time.Hour
)

// LongestWait is the default of [Limits].LongestWait: more than the default retry
// schedule or a destination's Retry-After ever asks an event to wait.
const LongestWait = max(LongestRetry, errclass.LongestRetryAfter) * 11 / 10

// Saturated is the next value of an attempt counter. It stops at the largest
// the column can hold, because one row's overflow would fail a whole batch.
func Saturated(attempts int) int {
	if attempts >= math.MaxInt32 {
		return math.MaxInt32
	}
	return attempts + 1
}

// Sleep waits for d. It reports false if ctx ended first.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 { // in a synctest bubble, many expired timers at once can crash the race detector
		return ctx.Err() == nil
	}
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func Earliest(a, b time.Time) time.Time { return instant.Earlier(a, b) }

func Latest(a, b time.Time) time.Time { return instant.Later(a, b) }

// ResumeWithin is the longest pause before a running relay repeats a statement that delivery
// waits for. It bounds how long delivery stays down after the database is back.
const ResumeWithin = time.Second
