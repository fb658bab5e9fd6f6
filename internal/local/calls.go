package local

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/handlerretry"
	"github.com/postrider/postrider/relay"
)

// # Calls that outlast their timeout
//
// A handler can ignore its context, so each call has a goroutine, and keeps its place until it
// returns. The relay stops waiting at the timeout, and offers the event again later. That repeat
// waits for the call that still runs, or takes the outcome that came late. A call that failed only
// because its context had ended has no outcome, and is made again.

// keepOutcome is how long a late outcome waits for a repeat. By then, another relay or an operator
// has taken the event.
const keepOutcome = 2 * handlerretry.LongestWait

var (
	errNoAnswer = relay.Ambiguous(relay.Hint(errors.New("no answer from the handler within its timeout"),
		"raise Timeout in Config.LocalOptions, or do less in one event"))
	errHung = relay.Unavailable(relay.Hint(errors.New("hung calls take all places of the handler"),
		"restart the application, and pass the handler's context to whatever it waits for"))
	errExited = relay.Rejected(errors.New("the handler ended its goroutine, as t.Fatal does"))
	errClosed = relay.Unavailable(errors.New("the service is closed"))
)

// callID is the same for each repeat of an event, and differs for a replay.
type callID struct{ database, event, topic, key string }

type call struct {
	inTx bool
	done chan struct{}
	err  error // set before done is closed

	// The lock of calls guards these.
	ended, overdue bool
}

// calls runs one call for each event, within two limits. It is safe for concurrent use.
type calls struct {
	places chan struct{} // a token for each running call
	slots  chan struct{} // a token for each transaction; nil without a limit

	mu     sync.Mutex
	known  map[callID]*call // running, or ended with an outcome that the relay has not taken
	closed bool
}

func newCalls(concurrency int, slots chan struct{}) *calls {
	return &calls{places: make(chan struct{}, concurrency), slots: slots, known: map[callID]*call{}}
}

// run returns the outcome of the event's call, and starts that call unless it is known.
func (cs *calls) run(ctx context.Context, id callID, inTx bool, handle func(context.Context) error) error {
	cs.mu.Lock()
	c, closed := cs.known[id], cs.closed
	cs.mu.Unlock()
	if closed {
		return errClosed
	}
	if c == nil && !cs.enter(ctx, inTx) {
		return cs.unlessHung(inTx, relay.ErrNotSent)
	}
	ctx, cancel := context.WithTimeout(ctx, relay.RequestTimeout(ctx))
	defer cancel()
	if c == nil {
		c = cs.start(ctx, id, inTx, handle)
	}
	select {
	case <-c.done:
		cs.forget(id, c)
		return c.err
	case <-ctx.Done():
		return cs.giveUp(ctx, id, c)
	}
}

// enter takes a place, for as long as the call would still get its whole timeout. A transaction
// takes its slot first, so that it keeps no place from other handlers while the pool is busy.
func (cs *calls) enter(ctx context.Context, inTx bool) bool {
	ctx, stop := relay.UntilStop(ctx)
	defer stop()
	if cs.needsSlot(inTx) && !take(ctx, cs.slots) {
		return false
	}
	if take(ctx, cs.places) {
		return true
	}
	if cs.needsSlot(inTx) {
		<-cs.slots
	}
	return false
}

func (cs *calls) needsSlot(inTx bool) bool { return inTx && cs.slots != nil }

func take(ctx context.Context, tokens chan struct{}) bool {
	if ctx.Err() != nil {
		return false
	}
	select {
	case tokens <- struct{}{}:
		return true
	default:
	}
	// The relay offers an unsent event again at once, so even a call with no time to spare waits a little.
	end, _ := ctx.Deadline()
	timeout := relay.RequestTimeout(ctx)
	select {
	case tokens <- struct{}{}:
		return true
	case <-time.After(max(time.Until(end)-timeout, timeout/50)):
		return false
	case <-ctx.Done():
		return false
	}
}

func (cs *calls) start(ctx context.Context, id callID, inTx bool, handle func(context.Context) error) *call {
	c := &call{inTx: inTx, done: make(chan struct{}), err: errExited}
	cs.mu.Lock()
	cs.known[id] = c
	cs.mu.Unlock()
	go func() {
		defer cs.finish(ctx, id, c)
		c.err = handle(ctx)
	}()
	return c
}

func (cs *calls) finish(ctx context.Context, id callID, c *call) {
	if cutShort(ctx, c.err) {
		c.err = silence(ctx)
		cs.forget(id, c)
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c.ended = true
	if c.overdue {
		time.AfterFunc(keepOutcome, func() { cs.forget(id, c) })
	}
	<-cs.places
	if cs.needsSlot(c.inTx) {
		<-cs.slots
	}
	close(c.done)
}

// cutShort reports whether the end of a call's context explains its failure. A stop or a lost lease
// explains any but a permanent one, so that a deployment never uses an attempt.
func cutShort(ctx context.Context, err error) bool {
	if err == nil || ctx.Err() == nil || relay.IsPermanent(err) {
		return false
	}
	return relay.IsUnavailable(err) || errors.Is(ctx.Err(), context.Canceled)
}

// silence is the result of a call that has no outcome at the end of ctx.
func silence(ctx context.Context) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return errNoAnswer
	}
	return fmt.Errorf("no answer from the handler: %w", context.Cause(ctx))
}

// giveUp stops waiting for a call. The call is hung only if it outlasts a second wait, because a
// handler that obeys its context also returns just after the first.
func (cs *calls) giveUp(ctx context.Context, id callID, c *call) error {
	cs.mu.Lock()
	ended, again := c.ended, c.overdue
	c.overdue = true
	cs.mu.Unlock()
	switch {
	case ended:
		cs.forget(id, c)
		return c.err
	case again:
		return cs.unlessHung(c.inTx, silence(ctx))
	}
	return silence(ctx)
}

// unlessHung returns err, or errHung if overdue calls leave no room for a call of this kind.
func (cs *calls) unlessHung(inTx bool, err error) error {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	places, slots := 0, 0
	for _, c := range cs.known {
		if !c.overdue || c.ended {
			continue
		}
		places++
		if c.inTx {
			slots++
		}
	}
	noSlot := cs.needsSlot(inTx) && slots >= cap(cs.slots)
	if noSlot || places >= cap(cs.places) {
		return errHung
	}
	return err
}

func (cs *calls) forget(id callID, c *call) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.known[id] == c {
		delete(cs.known, id)
	}
}

// close refuses new calls, and waits for those that run.
func (cs *calls) close(ctx context.Context) error {
	cs.mu.Lock()
	cs.closed = true
	known := slices.Collect(maps.Values(cs.known))
	cs.mu.Unlock()
	for _, c := range known {
		select {
		case <-c.done:
		case <-ctx.Done():
			return errors.New("a handler ignores its context and still runs")
		}
	}
	return nil
}
