package relay

import (
	"time"

	"github.com/postrider/postrider/internal/stored/waitnote"
	"github.com/postrider/postrider/relay/internal/judge"
)

// policy turns the broker's results into outcomes, for both claim modes. It tells the breaker
// and the metrics, logs what is final, and has no state of its own.
//
//	accepted     the row moves to the history
//	rejected     the broker refused this event: the attempt counts, and the row waits for its back-off
//	permanent    the broker refused it for good: the route's on_failure applies at once
//	held         not sent, because an earlier event of its key failed
//	postponed    not sent, because its turn did not come, or its resolved payload did not fit in memory
//	otherwise    the destination's judge decides who is at fault
type policy struct {
	*env
	connection *connection
	breaker    *breaker
	screen     *screen
}

// accept records the results of a batch, and passes each accepted event to deliver. It returns their number.
func (p *policy) accept(b *batch, errs []error, took time.Duration, deliver func(*item)) (n int) {
	if b.sink() == "" {
		p.metrics.published(b.items, errs, took, p.connection.now())
	}
	p.pass.published(b.items, errs)
	p.breaker.observe(b, errs)
	for i, it := range b.items {
		if errs[i] == nil {
			n++
			deliver(it)
		}
	}
	return n
}

// fail decides about an event that was sent and not accepted. In an outage, the verdict's mark
// holds nothing and need not be written. moreProbes says that other events are ready for the destination.
func (p *policy) fail(b *batch, it *item, err error, moreProbes bool) (verdict, judge.Fault) {
	if !refused(err) {
		switch v := p.breaker.decide(b, it, err, moreProbes); {
		case v.Fault == judge.Outage:
			return verdict{mark: lastError(it, causeOf(uncounted(v.Failures, err)))}, v.Fault
		case v.Limited && v.Wait > waitnote.Step:
			return verdict{mark: p.screen.holdUntil(it, p.connection.now().Add(v.Wait), causeOf(uncounted(v.Failures, err)))}, v.Fault
		case v.Fault != judge.Proven:
			return verdict{mark: deferred(it, p.beforeExpiry(it, v.Wait), uncounted(v.Failures, err))}, v.Fault
		}
		err = Rejected(Hint(err, "the destination accepts other events, so this one is at fault"))
	}
	v := p.count(it, err)
	if v.mark.Held == HeldRetry {
		it.dest.judge.Expect(it.eventRef(), time.Now().Add(v.mark.After))
	} else {
		it.dest.judge.Forget(it.eventRef())
	}
	return v, judge.Proven
}

// worthNoting reports whether operators should see a failure in its row although it is taken for
// an outage. At a quiet destination, a poison event has no other.
func worthNoting(it *item, err error) bool { return isAmbiguous(err) && it.dest.failedAgain() }

// count counts an attempt. The event is tried again after its back-off, unless its attempts
// have run out or the refusal is permanent.
func (p *policy) count(it *item, err error) verdict {
	row, rt := &it.row, it.queue.topic.route
	m := Mark{Ref: row.Ref, Attempts: saturated(row.Attempts), Error: causeOf(err)}
	if !IsPermanent(err) && (rt.MaxAttempts <= 0 || m.Attempts < rt.MaxAttempts) {
		m.Held, m.After = HeldRetry, p.beforeExpiry(it, rt.Retry.wait(m.Attempts))
		return verdict{mark: m}
	}
	attrs := []any{topicAttr(row.Topic), "key", p.safeKey(row.Key.Key), "event", row.EventID, "attempts", m.Attempts, "error", m.Error}
	if rt.deadLetters(row.Key.Key) || isDeclined(err) && rt.OnFailure == "" {
		p.log.Warn("dead letter", attrs...)
		return verdict{death: &Death{Ref: row.Ref, Attempts: m.Attempts, Class: string(classOf(err)), Cause: m.Error}}
	}
	p.log.Warn("key blocked", append(attrs, "hint", `see "postrider why", then "postrider retry" or "postrider skip" with its --id or --key`)...)
	m.Held = HeldBlocked
	return verdict{mark: m}
}

// beforeExpiry shortens a wait that would outlast the event.
func (p *policy) beforeExpiry(it *item, wait time.Duration) time.Duration {
	if left, expires := p.screen.timeLeft(it); expires {
		return min(wait, max(left, 0))
	}
	return wait
}

// deadLetters is the route's policy for an event that has failed for good.
func (r *route) deadLetters(key string) bool {
	if r.OnFailure == "" {
		return key == ""
	}
	return r.OnFailure == OnFailureDeadLetter
}
