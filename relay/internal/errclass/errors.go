package errclass

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/relay/internal/judge"
)

// ErrHeld is reported by a broker for an event that it did not send because an
// earlier event of the same key failed in the same call.
var ErrHeld = errors.New("held: an earlier event of the key failed")

// ErrNotSent is reported by a broker for an event that it did not try, and for the later ones of
// its key. That is no failure: the relay offers the event again at once. So the call must have
// another result too, or have waited for the event's turn, as a [Queuer] does.
var ErrNotSent = errors.New("not sent: it waited for its turn")

// Postponed reports whether an event was left for a later batch without a try.
func Postponed(err error) bool { return errors.Is(err, ErrNoRoom) || errors.Is(err, ErrNotSent) }

// ErrLeaseLost is returned by a [Leaser] when the caller's lease row is gone or
// has another epoch: another relay took it over. The caller owns nothing then.
var ErrLeaseLost = errors.New("lease lost")

// ErrClaimMode is returned by [Leaser.Join] when live relays of this outbox use
// another claim mode. The caller stands by and tries again.
var ErrClaimMode = errors.New("other relays use another claim mode")

// ErrNoHistory is in [Settled.History] when rows were settled but could not be
// kept in the history of delivered events.
var ErrNoHistory = errors.New("history not writable")

// Unavailable marks err as a failure of the destination, not of the event:
// unreachable, authentication, quota, unknown destination. No attempt is counted.
// The event's key waits, and if no other event passes, the destination pauses and is
// probed. Unavailable(nil) is nil.
func Unavailable(err error) error { return mark(err, classUnavailable, 0) }

// Permanent marks err as the broker's final word on this very event (too
// large, invalid): the route's policy applies at once.
func Permanent(err error) error { return mark(err, ClassPermanent, 0) }

// Declined is [Permanent] for an event that its handler has seen and does not want again. The event
// becomes a dead letter even if it has a key, unless the route's OnFailure is OnFailureBlock.
func Declined(err error) error {
	if err == nil {
		return nil
	}
	return &marked{err: err, class: ClassPermanent, declined: true}
}

func IsDeclined(err error) bool {
	m, ok := errors.AsType[*marked](err)
	return ok && m.declined
}

// Rejected marks err as the broker's refusal of this very event that may pass
// later: its key waits and the attempt counts.
func Rejected(err error) error { return mark(err, classRejected, 0) }

// Ambiguous marks err as an answer to this very event that the event or the destination may
// have caused, such as HTTP 500. It keeps the other marks of err. The relay counts no attempt
// until the event has failed many times while other events were accepted. Do not use it
// for a failure that a part of the destination can cause, such as a partition without a leader.
func Ambiguous(err error) error {
	if err == nil {
		return nil
	}
	return &ambiguous{err}
}

type ambiguous struct{ error }

func (a *ambiguous) Unwrap() error { return a.error }

func IsAmbiguous(err error) bool {
	_, ok := errors.AsType[*ambiguous](err)
	return ok && RetryDelay(err) == 0
}

// RetryAfter is [Unavailable] for a destination that asks for a wait. The event is not tried again
// before d has passed, which is at most an hour. If no other event passes, they all wait that long.
func RetryAfter(err error, d time.Duration) error { return mark(err, classUnavailable, d) }

// Paused marks err as the wish of a destination to get nothing more until somebody
// resumes it: the relay writes a pause as an operator would (pauses.go).
func Paused(err error) error {
	if err == nil {
		return nil
	}
	return &marked{err: err, class: classUnavailable, after: LongestRetryAfter, paused: true}
}

// Misconfigured marks a store's error as one that retrying cannot heal: a
// missing or foreign table, missing rights, row-level security, a schema
// outside N±1. A relay does not start if all its databases have such an error.
func Misconfigured(err error) error { return mark(err, classMisconfigured, 0) }

// Hint attaches to err what an operator should do next.
func Hint(err error, hint string) error {
	if err == nil {
		return nil
	}
	return &hinted{err, hint}
}

// Trouble attaches to a store's error what is wrong, as it heads a log line:
// "database: missing table". An error without it is an unreachable database, or
// one that did not answer in time.
//
// After "database: missing …", "database: statement refused" and "database: unexpected answer",
// as after a [Misconfigured] error, the relay calls [Store].Open again.
func Trouble(err error, what string) error {
	if err == nil {
		return nil
	}
	return &troubled{err, what}
}

// TroubleOf returns what is wrong with a database that a store returned err of.
func TroubleOf(err error) string {
	if t, ok := errors.AsType[*troubled](err); ok {
		return t.what
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "database: no answer in time"
	}
	if IsMisconfigured(err) {
		return "database: misconfigured"
	}
	return Unreachable
}

// ConcernsCatalog reports whether a store's error may come from a changed privilege, type or object.
func ConcernsCatalog(err error) bool {
	what := TroubleOf(err)
	return IsMisconfigured(err) || strings.HasPrefix(what, "database: missing ") ||
		what == "database: statement refused" || what == "database: unexpected answer"
}

const Unreachable = "database unreachable"

// IsUnavailable reports whether err was marked by Unavailable or RetryAfter.
func IsUnavailable(err error) bool { return ClassOf(err) == classUnavailable }

// IsPermanent reports whether err was marked by Permanent.
func IsPermanent(err error) bool { return ClassOf(err) == ClassPermanent }

// IsRejected reports whether err was marked by Rejected.
func IsRejected(err error) bool { return ClassOf(err) == classRejected }

// IsMisconfigured reports whether err was marked by Misconfigured.
func IsMisconfigured(err error) bool { return ClassOf(err) == classMisconfigured }

// RetryDelay returns the delay of a RetryAfter error, or 0.
func RetryDelay(err error) time.Duration {
	if m, ok := errors.AsType[*marked](err); ok {
		return m.after
	}
	return 0
}

// HintOf returns the hint attached to err, or "".
func HintOf(err error) string {
	if h, ok := errors.AsType[*hinted](err); ok {
		return h.hint
	}
	return ""
}

type class string

const (
	ClassUnknown       class = "unknown"
	classUnavailable   class = "unavailable"
	classRejected      class = "rejected"
	ClassPermanent     class = "permanent"
	classMisconfigured class = "misconfigured"
	ClassExpired       class = "expired"
)

type marked struct {
	err   error
	class class
	after time.Duration
	// paused: until somebody resumes the destination.
	paused bool
	// declined: by the event's handler.
	declined bool
}

func (m *marked) Error() string { return m.err.Error() }

func (m *marked) Unwrap() error { return m.err }

type troubled struct {
	err  error
	what string
}

func (t *troubled) Error() string { return t.err.Error() }

func (t *troubled) Unwrap() error { return t.err }

type hinted struct {
	err  error
	hint string
}

func (h *hinted) Error() string { return h.err.Error() }

func (h *hinted) Unwrap() error { return h.err }

func mark(err error, c class, after time.Duration) error {
	if err == nil {
		return nil
	}
	return &marked{err: err, class: c, after: after}
}

func ClassOf(err error) class {
	if m, ok := errors.AsType[*marked](err); ok {
		return m.class
	}
	return ClassUnknown
}

// Refused reports whether err is the broker's answer about the event itself.
func Refused(err error) bool { return ClassOf(err) == classRejected || ClassOf(err) == ClassPermanent }

func WantsPause(err error) bool {
	m, ok := errors.AsType[*marked](err)
	return ok && m.paused
}

const LongestRetryAfter = judge.LongestRetryAfter

// # Events that crash the application
//
// A handler ([Target].Handler) runs in the relay's parent, whose end also ends the relay. So the
// evidence must be in the row, and crash markers (slowstart.go) carry it, with these differences:
//
//   - A call can crash the application at any moment. The relay has outlived it only when it
//     returns, or when it goes on during a stop: a kill that follows belongs to a deployment.
//   - If the relay is left to stop by itself, it marks the calls that broke off just then. If it
//     dies too, the next relay starts slowly and marks all calls of that ramp.
//   - Trials hold up all other calls for long, so they begin only at the second crash.
//   - A crash in a trial uses an attempt. Without a limit of attempts, the event is blocked.

// ErrCrashed is the last error after such an attempt. It keeps the event on trial.
var ErrCrashed = errors.New("the application ended while it handled only this event")

// ErrPanic marks the failure of a batch in which the broker panicked.
var ErrPanic = errors.New("panic in publish")

func Panicked(err error) bool { return errors.Is(err, ErrPanic) }

func SameResult(err error, n int) []error { return slices.Repeat([]error{err}, n) }

// ErrNoRoom is the result of an event that was not sent because the payloads of
// those before it filled the memory. It is nobody's failure.
var ErrNoRoom = errors.New("left for the next call: no memory for its payload")

// ErrLeftOut is the failure of an event for which the query had no answer.
var ErrLeftOut = Hint(errors.New("it left this event out"), "let it return a row for each id, with an outer join to what may be gone")
