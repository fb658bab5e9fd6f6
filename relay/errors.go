package relay

import (
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// ErrHeld is reported by a broker for an event that it did not send because an
// earlier event of the same key failed in the same call.
var ErrHeld = errclass.ErrHeld

// ErrNotSent is reported by a broker for an event that it did not try, and for the later ones of
// its key. That is no failure: the relay offers the event again at once. So the call must have
// another result too, or have waited for the event's turn, as a [Queuer] does.
var ErrNotSent = errclass.ErrNotSent

// Unavailable marks err as a failure of the destination, not of the event:
// unreachable, authentication, quota, unknown destination. No attempt is counted.
// The event's key waits, and if no other event passes, the destination pauses and is
// probed. Unavailable(nil) is nil.
func Unavailable(err error) error { return errclass.Unavailable(err) }

// Permanent marks err as the broker's final word on this very event (too
// large, invalid): the route's policy applies at once.
func Permanent(err error) error { return errclass.Permanent(err) }

// Rejected marks err as the broker's refusal of this very event that may pass
// later: its key waits and the attempt counts.
func Rejected(err error) error { return errclass.Rejected(err) }

// Ambiguous marks err as an answer to this very event that the event or the destination may
// have caused, such as HTTP 500. It keeps the other marks of err. The relay counts no attempt
// until the event has failed many times while other events were accepted. Do not use it
// for a failure that a part of the destination can cause, such as a partition without a leader.
func Ambiguous(err error) error { return errclass.Ambiguous(err) }

// RetryAfter is [Unavailable] for a destination that asks for a wait. The event is not tried again
// before d has passed, which is at most an hour. If no other event passes, they all wait that long.
func RetryAfter(err error, d time.Duration) error { return errclass.RetryAfter(err, d) }

// Paused marks err as the wish of a destination to get nothing more until somebody
// resumes it: the relay writes a pause as an operator would.
func Paused(err error) error { return errclass.Paused(err) }

// Hint attaches to err what an operator should do next.
func Hint(err error, hint string) error { return errclass.Hint(err, hint) }

// TroubleOf returns what is wrong with a database that a store returned err of.
func TroubleOf(err error) string { return errclass.TroubleOf(err) }

// IsUnavailable reports whether err was marked by Unavailable or RetryAfter.
func IsUnavailable(err error) bool { return errclass.IsUnavailable(err) }

// IsPermanent reports whether err was marked by Permanent.
func IsPermanent(err error) bool { return errclass.IsPermanent(err) }

// IsRejected reports whether err was marked by Rejected.
func IsRejected(err error) bool { return errclass.IsRejected(err) }

// IsMisconfigured reports whether a database has an error that retrying cannot heal, such as a
// missing table or privilege.
func IsMisconfigured(err error) bool { return errclass.IsMisconfigured(err) }

// RetryDelay returns the delay of a RetryAfter error, or 0.
func RetryDelay(err error) time.Duration { return errclass.RetryDelay(err) }

// HintOf returns the hint attached to err, or "".
func HintOf(err error) string { return errclass.HintOf(err) }
