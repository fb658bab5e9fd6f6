package relay

import (
	"cmp"
	"math"
	"math/rand/v2"
	"time"
)

// backoff doubles from base to cap, with jitter upwards only, so that a wait is
// never shorter than it says.
type backoff struct {
	base, cap time.Duration
	n         int
}

func (b *backoff) next() time.Duration {
	d := b.cap
	if b.n < 32 { // later shifts would overflow into the past
		d = min(b.base<<b.n, b.cap)
	}
	if d <= 0 {
		d = b.cap
	}
	b.n = min(b.n+1, 64)
	return d + jitterUp(d)
}

func (b *backoff) reset() { b.n = 0 }

func jitterUp(d time.Duration) time.Duration {
	if d < 10 {
		return 0
	}
	return rand.N(d / 10)
}

// Retry is the schedule on which a route's rejected events are tried again. The zero value of
// each field is its default. Each wait varies by up to a tenth.
type Retry struct {
	// First is the wait after the first rejection. Default 1s, or Longest if that is shorter.
	First time.Duration
	// Factor multiplies the wait after each further rejection. At least 1. Default 2.
	Factor float64
	// Longest is the longest wait, at most 7 days. Default 1m, or First if that is longer.
	Longest time.Duration
}

const (
	firstRetry   = time.Second
	longestRetry = time.Minute
	// maxRetryWait bounds Retry.Longest.
	maxRetryWait = 7 * 24 * time.Hour
)

// LongestWait is the default of [Limits].LongestWait: more than the default retry
// schedule or a destination's Retry-After ever asks an event to wait.
const LongestWait = max(longestRetry, longestRetryAfter) * 11 / 10

func (r Retry) withDefaults() Retry {
	r.Longest = cmp.Or(r.Longest, max(longestRetry, r.First))
	r.First = cmp.Or(r.First, min(firstRetry, r.Longest))
	r.Factor = cmp.Or(r.Factor, 2)
	return r
}

func (r Retry) validate(bad func(path, format string, args ...any), path string) {
	switch r = r.withDefaults(); {
	case r.First < 0 || r.Longest < 0:
		bad(path, "negative wait")
	case r.Longest > maxRetryWait:
		bad(path, "a wait of %v is longer than 7 days", r.Longest)
	case r.First > r.Longest:
		bad(path+".first", "%v is longer than retry.longest (%v)", r.First, r.Longest)
	}
	if !(r.Factor >= 1) || math.IsInf(r.Factor, 0) {
		bad(path+".factor", "%v is not a number from 1 up", r.Factor)
	}
}

// wait is how long a key waits after its n-th rejection. Jitter makes no wait shorter than
// First, and none longer than Longest.
func (r Retry) wait(n int) time.Duration {
	r = r.withDefaults()
	grown := float64(r.First) * math.Pow(r.Factor, float64(max(n-1, 0)))
	d := time.Duration(min(grown, float64(max(r.Longest-r.Longest/10, r.First))))
	return min(d+jitterUp(d), r.Longest)
}

// retryDelay is the wait by the default schedule: 1, 2, 4 … s, and at last 54 to 60 s.
func retryDelay(n int) time.Duration { return Retry{}.wait(n) }

// saturated is the next value of an attempt counter. It stops at the largest
// the column can hold, because one row's overflow would fail a whole batch.
func saturated(attempts int) int {
	if attempts >= math.MaxInt32 {
		return math.MaxInt32
	}
	return attempts + 1
}
