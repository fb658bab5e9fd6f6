package calls

import (
	"errors"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// # Calls that end with a timeout
//
// A statement or a whole call can run out of time because of its event, or because a server is slow
// for all. So it uses an attempt only if another event has passed meanwhile. That event's call must
// have begun later than this one, or than this event's previous call if that timed out too. For a call
// in a transaction, only another transaction is evidence.

// TimedOut returns the outcome of a call in which a statement has run out of time.
func TimedOut(cause error) error { return &timeout{cause, errclass.Unavailable(cause)} }

// IsTimeout reports whether an outcome is one of [TimedOut] or [Pool.Obeyed].
func IsTimeout(outcome error) bool {
	_, is := errors.AsType[*timeout](outcome)
	return is
}

// Obeyed returns the outcome of a call that has given up at the pool's timeout.
func (p *Pool) Obeyed() error {
	return &timeout{errclass.Hint(errors.New("the handler ran out of time while other events passed"), p.cfg.TimeoutHint), errclass.ErrNotSent}
}

// Excused is the outcome of a call that has met an outage. It uses no attempt, even if the call has
// waited until the pool's timeout.
type Excused struct{ Err error }

func (e Excused) Error() string { return e.Err.Error() }
func (e Excused) Unwrap() error { return e.Err }

type timeout struct {
	error
	uncounted error // the result if it uses no attempt
}

// keptTimeouts bounds the memory. An event that is forgotten may get one more call.
const keptTimeouts = 4096

// timeouts compares calls by their numbers.
type timeouts struct {
	begun              uint64
	passed, passedInTx uint64            // the highest that have succeeded
	last               map[string]uint64 // by name, if that call has timed out
}

func (t *timeouts) nextNumber() uint64 {
	t.begun++
	return t.begun
}

// judge returns the result that the relay gets for an outcome.
func (t *timeouts) judge(c *call, outcome error) error {
	if outcome == nil && !c.ignored {
		t.passed = max(t.passed, c.number)
		if c.inTx {
			t.passedInTx = max(t.passedInTx, c.number)
		}
	}
	late, timedOut := errors.AsType[*timeout](outcome)
	if !timedOut {
		delete(t.last, c.name)
		return outcome
	}
	since, again := t.last[c.name]
	if !again {
		since = c.number
	}
	if len(t.last) >= keptTimeouts {
		clear(t.last)
	}
	t.last[c.name] = c.number
	passed := t.passed
	if c.inTx {
		passed = t.passedInTx
	}
	if passed > since {
		return errclass.Rejected(late.error)
	}
	return late.uncounted
}
