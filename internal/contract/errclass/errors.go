// Package errclass has the marks with which adapters classify their errors, and turns errors into
// text for logs and tables. Package relay documents the marks for adapters.
package errclass

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/sqlcode"
)

// ErrHeld implements relay.ErrHeld.
var ErrHeld = errors.New("held: an earlier event of the key failed")

// ErrNotSent implements relay.ErrNotSent.
var ErrNotSent = errors.New("not sent: it waited for its turn")

// Postponed reports whether an event was left for a later batch without a try.
func Postponed(err error) bool { return errors.Is(err, ErrNoRoom) || errors.Is(err, ErrNotSent) }

// ErrLeaseLost is returned by a [storeapi.Leaser] when the caller's lease row is gone or
// has another epoch: another relay took it over. The caller owns nothing then.
var ErrLeaseLost = errors.New("lease lost")

// ErrClaimMode is returned by [storeapi.Leaser.Join] when live relays of this outbox use
// another claim mode. The caller stands by and tries again.
var ErrClaimMode = errors.New("other relays use another claim mode")

// ErrOtherProtocol is returned by [storeapi.Leaser.Join] while relays of another protocol live. The
// caller stands by and tries again.
var ErrOtherProtocol = errors.New("relays of another release serve the outbox")

// ErrNoHistory is in [storeapi.Settled.History] when rows were settled but could not be
// kept in the history of delivered events.
var ErrNoHistory = errors.New("history not writable")

// Unavailable implements relay.Unavailable.
func Unavailable(err error) error { return mark(err, classUnavailable, 0) }

// Permanent implements relay.Permanent.
func Permanent(err error) error { return mark(err, ClassPermanent, 0) }

// Declined is [Permanent] for an event that its handler has seen and does not want again. The event
// becomes a dead letter even if it has a key, unless the route's OnFailure is OnFailureBlock.
func Declined(err error) error {
	if err == nil {
		return nil
	}
	return &marked{err: err, class: ClassPermanent, declined: true}
}

// IsDeclined reports whether err was marked by [Declined].
func IsDeclined(err error) bool {
	m, ok := errors.AsType[*marked](err)
	return ok && m.declined
}

// Blocking is [Permanent] for an event that an operator can still get through, such as by raising a
// limit. If the event has a key, it blocks that key even if the route makes dead letters.
func Blocking(err error) error { return &marked{err: err, class: ClassPermanent, blocking: true} }

// IsBlocking reports whether err was marked by [Blocking].
func IsBlocking(err error) bool {
	m, ok := errors.AsType[*marked](err)
	return ok && m.blocking
}

// TooLarge adds to a refusal that the destination has stored nothing, and might take a smaller message.
func TooLarge(err error) error { return &tooLarge{err} }

type tooLarge struct{ error }

func (t *tooLarge) Unwrap() error { return t.error }

// IsTooLarge reports whether err was marked by [TooLarge].
func IsTooLarge(err error) bool {
	_, ok := errors.AsType[*tooLarge](err)
	return ok
}

// Rejected implements relay.Rejected.
func Rejected(err error) error { return mark(err, classRejected, 0) }

// Ambiguous implements relay.Ambiguous.
func Ambiguous(err error) error {
	if err == nil {
		return nil
	}
	return &ambiguous{err}
}

type ambiguous struct{ error }

func (a *ambiguous) Unwrap() error { return a.error }

// IsAmbiguous reports whether err was marked by [Ambiguous].
func IsAmbiguous(err error) bool {
	_, ok := errors.AsType[*ambiguous](err)
	return ok && RetryDelay(err) == 0
}

// RetryAfter implements relay.RetryAfter.
func RetryAfter(err error, d time.Duration) error { return mark(err, classUnavailable, d) }

// Paused implements relay.Paused.
func Paused(err error) error {
	if err == nil {
		return nil
	}
	return &marked{err: err, class: classUnavailable, after: LongestRetryAfter, paused: true}
}

// Misconfigured marks a store's error as one that retrying cannot heal: a
// missing or foreign table, missing rights, row-level security, a schema
// other than the current one. A relay does not start if all its databases have such an error.
func Misconfigured(err error) error { return mark(err, classMisconfigured, 0) }

// Hint attaches to err what an operator should do next. An empty hint only replaces one that err
// has: otherwise it would hide the hint of a later error in [errors.Join].
func Hint(err error, hint string) error {
	if err == nil || hint == "" && HintOf(err) == "" {
		return err
	}
	return &hinted{err, hint}
}

// Trouble attaches to a store's error what is wrong, as it heads a log line:
// "database: missing table". An error without it is an unreachable database, or
// one that did not answer in time.
//
// After "database: missing …", "database: statement refused" and "database: unexpected answer",
// as after a [Misconfigured] error, the relay calls [storeapi.Store].Open again.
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
	if kind := sqlcode.Of(err); kind != sqlcode.None {
		category, _ := kind.Trouble()
		return cmp.Or(category, statementRefused)
	}
	if _, answered := errors.AsType[codedError](err); answered {
		return statementRefused
	}
	return Unreachable
}

const statementRefused = "database: statement refused"

// codedError is an error of SQLite.
type codedError interface {
	error
	Code() int
}

// refusedConnections are the categories of a server that answers, but gives no session.
var refusedConnections = []string{
	"database: login refused", "database: no such database", "database: no connection left", "database: starting, stopping or failing over",
	"database: session ended or refused", "database: no primary",
}

// ConcernsConnection reports whether any success ends the errors of a category.
func ConcernsConnection(category string) bool {
	return strings.HasPrefix(category, Unreachable) || slices.Contains(refusedConnections, category)
}

// IsDelay reports whether a statement was only too slow, or had to wait for another session.
func IsDelay(err error) bool {
	return err != nil && sqlcode.IsDelay(TroubleOf(err))
}

// IsLockTimeout reports whether a statement has given up waiting for another session.
func IsLockTimeout(err error) bool { return hasCategory(err, sqlcode.LockTimeout) }

// IsNoSpace reports whether the database has refused a write because its disk is full.
func IsNoSpace(err error) bool {
	return hasCategory(err, sqlcode.DiskFull) || err != nil && sqlcode.LacksSpace(err)
}

func hasCategory(err error, kind sqlcode.Kind) bool {
	category, _ := kind.Trouble()
	return err != nil && TroubleOf(err) == category
}

// ConcernsCatalog reports whether a store's error may come from a changed privilege, type or object.
func ConcernsCatalog(err error) bool {
	what := TroubleOf(err)
	return IsMisconfigured(err) || strings.HasPrefix(what, "database: missing ") ||
		what == statementRefused || what == "database: unexpected answer"
}

// Unreachable is the error category of a database that gives no answer.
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

// The classes, as dead letters name them.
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
	// blocking: its key, whatever the route says.
	blocking bool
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

// Reword returns err with another text. The chain stays, so its marks and causes can still be found.
func Reword(err error, text string) error { return &reworded{err, text} }

type reworded struct {
	err  error
	text string
}

func (r *reworded) Error() string { return r.text }

func (r *reworded) Unwrap() error { return r.err }

func mark(err error, c class, after time.Duration) error {
	if err == nil {
		return nil
	}
	return &marked{err: err, class: c, after: after}
}

// ClassOf returns the class of the outermost mark.
func ClassOf(err error) class {
	if m, ok := errors.AsType[*marked](err); ok {
		return m.class
	}
	return ClassUnknown
}

// Refused reports whether err is the broker's answer about the event itself.
func Refused(err error) bool { return ClassOf(err) == classRejected || ClassOf(err) == ClassPermanent }

// WantsPause reports whether err was marked by [Paused].
func WantsPause(err error) bool {
	m, ok := errors.AsType[*marked](err)
	return ok && m.paused
}

// LongestRetryAfter bounds the wait that a destination can ask for.
const LongestRetryAfter = time.Hour

// ErrCrashed is the last error of an event whose trial has crashed the application. It keeps the event on trial.
var ErrCrashed = errors.New("the application ended while it handled only this event")

// ErrPanic marks the failure of a batch in which the broker panicked.
var ErrPanic = errors.New("panic in publish")

// Panicked reports whether the broker has panicked.
func Panicked(err error) bool { return errors.Is(err, ErrPanic) }

// SameResult returns err as the result of n events.
func SameResult(err error, n int) []error { return slices.Repeat([]error{err}, n) }

// ErrNoRoom is the result of an event that was not sent because the payloads of
// those before it filled the memory. It is nobody's failure.
var ErrNoRoom = errors.New("left for the next call: no memory for its payload")

// ErrLeftOut is the failure of an event for which the query had no answer.
var ErrLeftOut = Hint(errors.New("it left this event out"), "let it return a row for each id, with an outer join to what may be gone")
