package relay

import (
	"time"

	"github.com/postrider/postrider/relay/internal/errclass"
)

// ErrHeld is reported by a broker for an event that it did not send because an
// earlier event of the same key failed in the same call.
var ErrHeld = errclass.ErrHeld

// ErrNotSent is reported by a broker for an event that it did not try, and for the later ones of
// its key. That is no failure: the relay offers the event again at once. So the call must have
// another result too, or have waited for the event's turn, as a [Queuer] does.
var ErrNotSent = errclass.ErrNotSent

// ErrLeaseLost is returned by a [Leaser] when the caller's lease row is gone or
// has another epoch: another relay took it over. The caller owns nothing then.
var ErrLeaseLost = errclass.ErrLeaseLost

// ErrClaimMode is returned by [Leaser.Join] when live relays of this outbox use
// another claim mode. The caller stands by and tries again.
var ErrClaimMode = errclass.ErrClaimMode

// ErrNoHistory is in [Settled.History] when rows were settled but could not be
// kept in the history of delivered events.
var ErrNoHistory = errclass.ErrNoHistory

// Unavailable marks err as a failure of the destination, not of the event:
// unreachable, authentication, quota, unknown destination. No attempt is counted.
// The event's key waits, and if no other event passes, the destination pauses and is
// probed. Unavailable(nil) is nil.
func Unavailable(err error) error { return errclass.Unavailable(err) }

// Permanent marks err as the broker's final word on this very event (too
// large, invalid): the route's policy applies at once.
func Permanent(err error) error { return errclass.Permanent(err) }

// Declined is [Permanent] for an event that its handler has seen and does not want again. The event
// becomes a dead letter even if it has a key, unless the route's OnFailure is OnFailureBlock.
func Declined(err error) error { return errclass.Declined(err) }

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

// Misconfigured marks a store's error as one that retrying cannot heal: a
// missing or foreign table, missing rights, row-level security, a schema
// outside N±1. A relay does not start if all its databases have such an error.
func Misconfigured(err error) error { return errclass.Misconfigured(err) }

// Hint attaches to err what an operator should do next.
func Hint(err error, hint string) error { return errclass.Hint(err, hint) }

// Trouble attaches to a store's error what is wrong, as it heads a log line:
// "database: missing table". An error without it is an unreachable database, or
// one that did not answer in time.
//
// After "database: missing …", "database: statement refused" and "database: unexpected answer",
// as after a [Misconfigured] error, the relay calls [Store].Open again.
func Trouble(err error, what string) error { return errclass.Trouble(err, what) }

// TroubleOf returns what is wrong with a database that a store returned err of.
func TroubleOf(err error) string { return errclass.TroubleOf(err) }

// IsUnavailable reports whether err was marked by Unavailable or RetryAfter.
func IsUnavailable(err error) bool { return errclass.IsUnavailable(err) }

// IsPermanent reports whether err was marked by Permanent.
func IsPermanent(err error) bool { return errclass.IsPermanent(err) }

// IsRejected reports whether err was marked by Rejected.
func IsRejected(err error) bool { return errclass.IsRejected(err) }

// IsMisconfigured reports whether err was marked by Misconfigured.
func IsMisconfigured(err error) bool { return errclass.IsMisconfigured(err) }

// RetryDelay returns the delay of a RetryAfter error, or 0.
func RetryDelay(err error) time.Duration { return errclass.RetryDelay(err) }

// HintOf returns the hint attached to err, or "".
func HintOf(err error) string { return errclass.HintOf(err) }

// CleanText makes a text fit for a log line and for a text column of any database:
// valid UTF-8 without control characters, at most limit bytes, cut between
// characters. Stores pass what they write through it, so that no text can make a
// settle fail.
func CleanText(s string, limit int) string { return errclass.CleanText(s, limit) }
