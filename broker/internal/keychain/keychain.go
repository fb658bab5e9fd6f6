// Package keychain keeps the order of each key within one call of Publish.
//
// The events of a key form a chain in slice order. An adapter sends an event only after
// the server has accepted the previous event of its chain. When an event fails, the rest
// of its chain is not sent and reports [relay.ErrHeld]. An event without a key is a chain
// of its own. Events are identified by their index in the batch.
package keychain

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/relay"
)

// Chains links each event of a batch to the next event with the same key. It never
// changes, so goroutines may share it.
type Chains struct{ next []int32 }

// New returns the chains of a batch and their heads, the first events, in slice order.
// The caller owns heads, and may use it as its queue of events that are ready to send.
func New(events []relay.Event) (chains Chains, heads []int32) {
	next := make([]int32, len(events))
	heads = make([]int32, 0, len(events))
	last := make(map[string]int32, len(events))
	for i := range events {
		next[i] = -1
		if key := events[i].Key; key != "" {
			previous, ok := last[key]
			last[key] = int32(i)
			if ok {
				next[previous] = int32(i)
				continue
			}
		}
		heads = append(heads, int32(i))
	}
	return Chains{next}, heads
}

// Next returns the event that follows event i in its chain, or -1.
func (c Chains) Next(i int32) int32 { return c.next[i] }

// Fail records err for event i, and [relay.ErrHeld] for the rest of its chain.
func (c Chains) Fail(errs []error, i int32, err error) {
	errs[i] = err
	for i = c.next[i]; i >= 0; i = c.next[i] {
		errs[i] = relay.ErrHeld
	}
}

// Send calls send for the events of each chain in order, up to the chain's first failure,
// which it records in errs. It works on at most workers chains at once, and returns when
// all chains have ended.
func (c Chains) Send(heads []int32, workers int, errs []error, send func(i int32) error) {
	Each(heads, workers, func(head int32) {
		for i := head; i >= 0; i = c.next[i] {
			if err := send(i); err != nil {
				c.Fail(errs, i, err)
				return
			}
		}
	})
}

// Each calls do for every item on at most workers goroutines, and waits for them. The
// goroutines take the items in slice order.
func Each[T any](items []T, workers int, do func(T)) {
	var taken atomic.Int64
	var group sync.WaitGroup
	for range min(workers, len(items)) {
		group.Go(func() {
			for n := taken.Add(1); n <= int64(len(items)); n = taken.Add(1) {
				do(items[n-1])
			}
		})
	}
	group.Wait()
}

// FailAll records err for every event and returns errs. It is for a batch of which
// nothing was sent, so no event is held behind another.
func FailAll(errs []error, err error) []error {
	for i := range errs {
		errs[i] = err
	}
	return errs
}

// ShareOutage gives each held event its predecessor's error if every chain found the
// destination unavailable at its first event. It is [FailAll] for adapters that learn of an
// outage only from their requests.
func (c Chains) ShareOutage(errs []error) {
	if slices.ContainsFunc(errs, func(err error) bool { return !relay.IsUnavailable(err) && !errors.Is(err, relay.ErrHeld) }) {
		return
	}
	for i, next := range c.next {
		if next >= 0 {
			errs[next] = errs[i]
		}
	}
}

// Cutoff is when a call stops sending the later events of its keys, and reports them as
// [relay.ErrNotSent]. The relay sizes a call by the pace of the earlier ones. If a server stops
// taking batches, the call needs a round trip for each event, and its timeout would pass for a failure.
type Cutoff struct{ at time.Time }

// NewCutoff returns the moment at which half of a call's remaining time has passed.
func NewCutoff(ctx context.Context) Cutoff {
	deadline, limited := ctx.Deadline()
	if !limited {
		return Cutoff{}
	}
	return Cutoff{deadline.Add(-time.Until(deadline) / 2)}
}

// Passed is never true for a call without a deadline.
func (c Cutoff) Passed() bool { return !c.at.IsZero() && time.Until(c.at) < 0 }

// Untried marks err as the reason why an event was not sent at all. See [Postpone].
func Untried(err error) error { return untried{err} }

type untried struct{ error }

func (u untried) Unwrap() error { return u.error }

func isUntried(err error) bool {
	_, ok := errors.AsType[untried](err)
	return ok
}

// Postpone turns each [Untried] error into [relay.ErrNotSent] and returns errs, so that an event
// does not fail because another one used up the call's time or its connection. If no event was
// tried, the errors stay: the relay would otherwise repeat the call without a back-off.
func Postpone(errs []error) []error {
	if !slices.ContainsFunc(errs, func(err error) bool { return !isUntried(err) && !errors.Is(err, relay.ErrHeld) }) {
		return errs
	}
	for i, err := range errs {
		if isUntried(err) {
			errs[i] = relay.ErrNotSent
		}
	}
	return errs
}
