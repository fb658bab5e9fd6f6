package buffer

import (
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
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

// WithError is the mark that replaces a row's last error, and forgets the failures that went with it.
func (it *Item) WithError(text string) storeapi.Mark {
	return storeapi.Mark{Ref: it.Row.Ref, Attempts: it.Row.Attempts, Error: text}
}

// Unchanged is the mark that writes what the row has.
func (it *Item) Unchanged() storeapi.Mark {
	m := it.WithError(it.Row.LastError)
	m.Failures = it.Row.Failures
	return m
}

// Deferred is the mark of a row that waits without counting an attempt. A longer wait than
// [backoff.LongestRetry] would look like a step of the database's clock, so the row is deferred again then.
func (it *Item) Deferred(wait time.Duration, cause error) storeapi.Mark {
	if cause == nil {
		return Defer(it.Unchanged(), wait)
	}
	return Defer(it.WithError(errclass.CauseOf(cause)), wait)
}

// Defer is [Item.Deferred] for a row that gets another mark.
func Defer(m storeapi.Mark, wait time.Duration) storeapi.Mark {
	m.Held, m.After = storeapi.HeldRetry, min(wait, backoff.LongestRetry)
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

// Uncounted is the mark of a row after failures that have used no attempt. The row keeps their number
// across restarts.
func (it *Item) Uncounted(failures int, err error) storeapi.Mark {
	times := "once"
	if failures != 1 {
		times = fmt.Sprint(failures, " times")
	}
	m := it.WithError(errclass.CauseOf(fmt.Errorf("failed %s without using an attempt: %w", times, err)))
	m.Failures.Uncounted = failures
	return m
}
