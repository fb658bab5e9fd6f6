package handlerstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/internal/destination"
	"github.com/postrider/postrider/internal/excerpt"
	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay"
)

const (
	// defaultTimeout is for a caller that gives no request timeout.
	defaultTimeout = 30 * time.Second
	longestDelay   = time.Hour
	maxClassBytes  = 200
)

var (
	errHung = relay.Unavailable(relay.Hint(errors.New("hung calls take all places of the handler"),
		"restart the application, and give a timeout to whatever the handler waits for"))
	errUnforwarded = relay.Unavailable(relay.Hint(errors.New("the handler does not forward tasks or jobs"),
		"pass them to the library's forward, or route their topic to an application that does"))
)

var (
	_ relay.Broker        = (*Stream)(nil)
	_ relay.Destinationer = (*Stream)(nil)
	_ relay.Addresser     = (*Stream)(nil)
	_ relay.Queuer        = (*Stream)(nil)
	_ ability.Lookahead   = (*Stream)(nil)
	_ ability.Handler     = (*Stream)(nil)
	_ relay.Checker       = (*Stream)(nil)
)

// Publish implements [relay.Broker]. The relay gives a [relay.Queuer] one event at a time.
func (s *Stream) Publish(ctx context.Context, events []relay.Event) []error {
	errs := make([]error, len(events))
	for i := range events {
		if i > 0 && errs[i-1] != nil {
			errs[i] = relay.ErrNotSent
			continue
		}
		errs[i] = s.deliver(ctx, &events[i])
	}
	return errs
}

func (s *Stream) deliver(ctx context.Context, e *relay.Event) error {
	if isClosed(s.ended) {
		return relay.Unavailable(s.err)
	}
	r, err := newRequest(e, ability.AttemptOf(ctx))
	if err != nil {
		return err
	}
	timeout := cmp.Or(relay.RequestTimeout(ctx), defaultTimeout)
	cs := s.callsOf(r.name)
	if cs != s.calls {
		s.withJobs.LoadOrStore(s.Destination(*e), true)
	}
	c, hung := cs.join(r, e.Destination)
	if err := s.awaitPlace(ctx, c, timeout); err != nil {
		return err
	}
	err = s.awaitEnd(ctx, c, timeout)
	if outcome := cs.leave(c); outcome != nil {
		return resultOf(outcome, e)
	}
	if hung && cs.allHung() { // no other event could have passed, so this one is not at fault
		return errHung
	}
	return err
}

// awaitPlace waits while a whole timeout is left for the call, and withdraws it if it fails.
func (s *Stream) awaitPlace(ctx context.Context, c *call, timeout time.Duration) error {
	if isClosed(c.started) {
		return nil
	}
	patience := timeout
	if end, ok := ctx.Deadline(); ok {
		patience = max(time.Until(end)-timeout, timeout/50)
	}
	ctx, release := relay.UntilStop(ctx)
	defer release()
	select {
	case <-c.started:
	case <-time.After(patience):
	case <-ctx.Done():
	case <-s.ended:
	}
	switch cs := s.callsOf(c.name); {
	case !cs.withdraw(c):
		return nil
	case cs.allHung():
		return errHung
	}
	return relay.ErrNotSent
}

// awaitEnd returns nil if the call has ended. Whether a timeout or the application's end is the
// event's fault is for the relay to judge.
func (s *Stream) awaitEnd(ctx context.Context, c *call, timeout time.Duration) error {
	select {
	case <-c.ended:
		return nil
	case <-s.ended:
		if errors.Is(s.err, errBroken) {
			return relay.Unavailable(s.err)
		}
		return relay.Ambiguous(relay.Unavailable(s.err))
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.Canceled) {
			return fmt.Errorf("no answer from the handler: %w", context.Cause(ctx))
		}
	case <-time.After(timeout):
	}
	return relay.Ambiguous(relay.Hint(fmt.Errorf("no answer from the handler within %v: %w", timeout, context.DeadlineExceeded),
		"raise the relay's timeout, or do less in one event"))
}

func resultOf(outcome *message, e *relay.Event) error {
	switch outcome.Kind {
	case kindDelivered:
		return nil
	case kindAborted: // it has not begun, or has obeyed an earlier timeout, so the event needs a new call
		return relay.ErrNotSent
	case kindUnforwarded:
		return errUnforwarded
	case kindRetryLater:
		seconds := math.Ceil(min(max(outcome.DelaySeconds, 0), longestDelay.Seconds()))
		return relay.RetryAfter(causeOf(outcome, e), time.Duration(seconds)*time.Second)
	case kindNeverRetry:
		return relay.Declined(causeOf(outcome, e))
	}
	return relay.Rejected(causeOf(outcome, e))
}

// causeOf names the exception's class. Its message could quote the event in a form that no mask
// finds, so it stays in the application's log. Only a forwarder passes on its task queue's error.
func causeOf(outcome *message, e *relay.Event) error {
	if outcome.Cause != "" {
		return fmt.Errorf("forward to the task queue, topic %q: %s", e.Topic, excerpt.Of([]byte(outcome.Cause), e, nil))
	}
	class := cmp.Or(relay.CleanText(outcome.Class, maxClassBytes), "an error")
	return relay.Hint(errors.New("the handler raised "+class), "see the application's log")
}

// Types implements [ability.Handler].
func (s *Stream) Types() []selfreport.TypeRule { return s.types.Rules() }

// Handles implements [ability.Handler].
func (s *Stream) Handles(eventType string) bool {
	return s.types.Len() == 0 || s.types.Handles(eventType)
}

// Concurrency implements [relay.Queuer].
func (s *Stream) Concurrency() int { return s.calls.concurrency }

// Places implements [ability.Lookahead]. A destination has the places of jobs from its first job on.
func (s *Stream) Places(name string) int {
	if _, ok := s.withJobs.Load(name); ok {
		return s.jobs.concurrency
	}
	return s.calls.concurrency
}

// Destination implements [relay.Destinationer]. The names are those of a webhook, through which
// earlier libraries call their handlers, so that a pause holds for both.
func (s *Stream) Destination(e relay.Event) string {
	if e.Destination == s.EscapeToken(e.Topic) {
		return e.Topic
	}
	return "#" + destination.Hash(e.Destination)
}

// EscapeToken implements [relay.Addresser].
func (*Stream) EscapeToken(token string) string { return destination.EscapeURLToken(token) }

// Check implements [relay.Checker].
func (s *Stream) Check(context.Context) ([]relay.Finding, error) {
	if isClosed(s.ended) {
		return nil, relay.Unavailable(s.err)
	}
	return nil, nil
}

// Close implements [relay.Broker]. The pipes belong to the process, and outlive a reload.
func (*Stream) Close(context.Context) error { return nil }
