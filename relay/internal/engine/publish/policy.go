package publish

import (
	"time"

	"github.com/postrider/postrider/internal/stored/waitnote"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/judge"
	"github.com/postrider/postrider/relay/internal/naming"
)

// Policy turns the broker's results into outcomes, for both claim modes. It tells the breaker
// and the metrics, logs what is final, and has no state of its own.
//
//	accepted     the row moves to the history
//	rejected     the broker refused this event: the attempt counts, and the row waits for its back-off
//	permanent    the broker refused it for good: the route's on_failure applies at once
//	held         not sent, because an earlier event of its key failed
//	postponed    not sent, because its turn did not come, or its resolved payload did not fit in memory
//	otherwise    the destination's judge decides who is at fault
type Policy struct {
	*env.Env
	Connection *env.Connection
	Breaker    *destinations.Breaker
	Screen     *buffer.Screen
}

// Accept records the results of a batch, and passes each accepted event to deliver. It returns their number.
func (p *Policy) Accept(b *state.Batch, errs []error, took time.Duration, deliver func(*state.Item)) (n int) {
	if b.Sink() == "" {
		p.Metrics.Published(b.Items, errs, took, p.Connection.Now())
	}
	p.Pass.Published(b.Items, errs)
	p.Breaker.Observe(b, errs)
	for i, it := range b.Items {
		if errs[i] == nil {
			n++
			deliver(it)
		}
	}
	return n
}

// Fail decides about an event that was sent and not accepted. In an outage, the verdict's mark
// holds nothing and need not be written. moreProbes says that other events are ready for the destination.
func (p *Policy) Fail(b *state.Batch, it *state.Item, err error, moreProbes bool) (state.Verdict, judge.Fault) {
	if !errclass.Refused(err) {
		switch v := p.Breaker.Decide(b, it, err, moreProbes); {
		case v.Fault == judge.Outage:
			return state.Verdict{Mark: state.LastError(it, errclass.CauseOf(state.Uncounted(v.Failures, err)))}, v.Fault
		case v.Limited && v.Wait > waitnote.Step:
			return state.Verdict{Mark: p.Screen.HoldUntil(it, p.Connection.Now().Add(v.Wait), errclass.CauseOf(state.Uncounted(v.Failures, err)))}, v.Fault
		case v.Fault != judge.Proven:
			return state.Verdict{Mark: state.Deferred(it, p.BeforeExpiry(it, v.Wait), state.Uncounted(v.Failures, err))}, v.Fault
		}
		err = errclass.Rejected(errclass.Hint(err, "the destination accepts other events, so this one is at fault"))
	}
	v := p.count(it, err)
	if v.Mark.Held == driver.HeldRetry {
		it.Dest.Judge.Expect(it.EventRef(), time.Now().Add(v.Mark.After))
	} else {
		it.Dest.Judge.Forget(it.EventRef())
	}
	return v, judge.Proven
}

// WorthNoting reports whether operators should see a failure in its row although it is taken for
// an outage. At a quiet destination, a poison event has no other.
func WorthNoting(it *state.Item, err error) bool {
	return errclass.IsAmbiguous(err) && it.Dest.FailedAgain()
}

// count counts an attempt. The event is tried again after its back-off, unless its attempts
// have run out or the refusal is permanent.
func (p *Policy) count(it *state.Item, err error) state.Verdict {
	row, rt := &it.Row, it.Queue.Topic.Route
	m := driver.Mark{Ref: row.Ref, Attempts: backoff.Saturated(row.Attempts), Error: errclass.CauseOf(err)}
	if !errclass.IsPermanent(err) && (rt.MaxAttempts <= 0 || m.Attempts < rt.MaxAttempts) {
		m.Held, m.After = driver.HeldRetry, p.BeforeExpiry(it, routing.RetryWait(rt.Retry, m.Attempts))
		return state.Verdict{Mark: m}
	}
	attrs := []any{naming.TopicAttr(row.Topic), "key", p.SafeKey(row.Key.Key), "event", row.EventID, "attempts", m.Attempts, "error", m.Error}
	if rt.DeadLetters(row.Key.Key) || errclass.IsDeclined(err) && rt.OnFailure == "" {
		p.Log.Warn("dead letter", attrs...)
		return state.Verdict{Death: &driver.Death{Ref: row.Ref, Attempts: m.Attempts, Class: string(errclass.ClassOf(err)), Cause: m.Error}}
	}
	p.Log.Warn("key blocked", append(attrs, "hint", `see "postrider why", then "postrider retry" or "postrider skip" with its --id or --key`)...)
	m.Held = driver.HeldBlocked
	return state.Verdict{Mark: m}
}

// BeforeExpiry shortens a wait that would outlast the event.
func (p *Policy) BeforeExpiry(it *state.Item, wait time.Duration) time.Duration {
	if left, expires := p.Screen.TimeLeft(it); expires {
		return min(wait, max(left, 0))
	}
	return wait
}
