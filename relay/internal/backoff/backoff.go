// Package backoff has the engine's growing waits, their jitter and their bounds.
package backoff

import (
	"math"
	"math/rand/v2"
	"time"
)

// Backoff doubles from base to cap, with jitter upwards only, so that a wait is
// never shorter than it says.
type Backoff struct {
	Base, Cap time.Duration
	n         int
}

// ForDatabase is the back-off for a database that cannot be opened or claimed from.
func ForDatabase() Backoff { return Backoff{Base: 100 * time.Millisecond, Cap: 5 * time.Second} }

// ForResume is the back-off for a statement that delivery waits for.
func ForResume() Backoff { return Backoff{Base: 50 * time.Millisecond, Cap: ResumeWithin} }

// Next returns the next wait.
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

// Reset returns to the first wait.
func (b *Backoff) Reset() { b.n = 0 }

// JitterDown shortens d by up to a fifth, so that relays do not poll in lockstep and no wait is
// longer than configured.
func JitterDown(d time.Duration) time.Duration {
	if d < 10*time.Millisecond {
		return d
	}
	return d - rand.N(d/5)
}

// JitterUp returns up to a tenth of d.
func JitterUp(d time.Duration) time.Duration {
	if d < 10 {
		return 0
	}
	return rand.N(d / 10)
}

// FirstRetry and LongestRetry bound the default retry schedule.
const (
	FirstRetry   = time.Second
	LongestRetry = time.Minute
	// MaxRetryWait bounds Retry.Longest.
	MaxRetryWait = 7 * 24 * time.Hour
)

// Saturated is the next value of an attempt counter. It stops at the largest
// the column can hold, because one row's overflow would fail a whole batch.
func Saturated(attempts int) int {
	if attempts >= math.MaxInt32 {
		return math.MaxInt32
	}
	return attempts + 1
}

// ResumeWithin is the longest pause before a running relay repeats a statement that delivery
// waits for. It bounds how long delivery stays down after the database is back.
const ResumeWithin = time.Second
