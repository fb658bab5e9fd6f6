package buffer

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/errclass"
	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/relay/internal/backoff"
)

// Verdict is what to write for a failed event. It is a dead letter if Death is set, and otherwise the mark.
type Verdict struct {
	Mark  storeapi.Mark
	Death *storeapi.Death
}

// HeldFor returns the verdict with a mark that holds its row for a retry.
func (v Verdict) HeldFor(wait time.Duration) Verdict {
	v.Mark.Held, v.Mark.After = storeapi.HeldRetry, wait
	return v
}

// WithError is the mark that changes only a row's last error.
func (it *Item) WithError(text string) storeapi.Mark {
	return storeapi.Mark{Ref: it.Row.Ref, Attempts: it.Row.Attempts, Error: text}
}

// Deferred is the mark of a row that waits without counting an attempt. A longer wait than
// [backoff.LongestRetry] would look like a step of the database's clock, so the row is deferred again then.
func (it *Item) Deferred(wait time.Duration, cause error) storeapi.Mark {
	m := it.WithError(it.Row.LastError)
	m.Held, m.After = storeapi.HeldRetry, min(wait, backoff.LongestRetry)
	if cause != nil {
		m.Error = errclass.CauseOf(cause)
	}
	return m
}

// PassedOver is the mark of an event that a search leaves behind until after the next probes.
func (it *Item) PassedOver() storeapi.Mark {
	cause := it.Dest.Judge.Cause()
	if ShowsFailure(&it.Row) {
		cause = nil
	}
	return it.Deferred(max(time.Until(it.Dest.Judge.Until()), 0)+backoff.FirstRetry, cause)
}

// ShowsFailure reports whether a row says that its event has failed.
func ShowsFailure(r *storeapi.Row) bool {
	return r.Attempts > 0 || r.LastError != "" && !HasCrashMarker(r)
}

// These begin the last error of a row whose failures were not counted as attempts. The row thus
// keeps their number across restarts.
const (
	uncountedOnce = "failed once without using an attempt: "
	uncountedText = "failed %d times without using an attempt: "
)

// Uncounted returns the last error for a row after failures that have used no attempt.
func Uncounted(failures int, err error) error {
	if failures == 1 {
		return fmt.Errorf(uncountedOnce+"%w", err)
	}
	return fmt.Errorf(uncountedText+"%w", failures, err)
}

// UncountedFailures returns the number that Uncounted has put into a row.
func UncountedFailures(r *storeapi.Row) (n int) {
	if strings.HasPrefix(r.LastError, uncountedOnce) {
		return 1
	}
	if r.LastError == "" {
		return 0
	}
	if _, err := fmt.Sscanf(r.LastError, uncountedText, &n); err != nil {
		return 0
	}
	return min(max(n, 0), math.MaxInt32-1)
}
