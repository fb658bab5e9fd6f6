// Package outage tracks whether a consumer can use its source or its database.
package outage

import (
	"cmp"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// Tracker logs one line when an outage begins and one when it ends, however many messages
// meet it. It is safe for concurrent use.
type Tracker struct {
	// What names the dependency in the log.
	What string
	Log  *slog.Logger

	mu    sync.Mutex
	since time.Time // zero without an outage
	good  time.Time // of the last success
	cause string
	// partial is the cause that [Partial] has reported.
	partial string
	// answered says that a client has called [Answered].
	answered atomic.Bool
}

// Fail records the failure of an attempt that started at began. It returns how long to wait,
// which grows with the outage from a tenth of a second to five seconds.
func (t *Tracker) Fail(began time.Time, err error) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if began.Before(t.good) { // another attempt has succeeded since
		return Jitter(100 * time.Millisecond)
	}
	t.cause = errclass.CleanText(err.Error(), 1000)
	if t.since.IsZero() {
		t.since = time.Now()
		attrs := []any{"error", t.cause}
		if hint := errclass.HintOf(err); hint != "" {
			attrs = append(attrs, "hint", hint)
		}
		t.Log.Warn(t.What+" cannot be used: waiting for it", attrs...)
	}
	return Jitter(min(max(time.Since(t.since)/2, 100*time.Millisecond), 5*time.Second))
}

// Succeed ends the outage, if there is one.
func (t *Tracker) Succeed() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.good = time.Now()
	if !t.since.IsZero() {
		t.Log.Info(t.What+" can be used again", "after", time.Since(t.since).Round(time.Millisecond))
		t.since, t.cause = time.Time{}, ""
	}
}

// Cause returns the last error of the outage, or "".
func (t *Tracker) Cause() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return cmp.Or(t.cause, t.partial)
}

// Reached reports whether the dependency has ever worked.
func (t *Tracker) Reached() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.answered.Load() || !t.good.IsZero()
}

// Jitter adds up to a tenth, so that attempts that failed together are not repeated together.
func Jitter(d time.Duration) time.Duration { return d + rand.N(d/10+1) }
