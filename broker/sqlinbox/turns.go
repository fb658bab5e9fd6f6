package sqlinbox

import (
	"context"
	"time"

	"github.com/postrider/postrider/relay"
)

// turns has a place for each connection. The calls of several outboxes can exceed them, and a wait
// inside the pool would use up a transaction's timeout.
type turns chan struct{}

// take waits for a place as a [relay.Queuer] must. It returns the context for the call's work, and
// the function that ends the turn. It reports false if the turn did not come in time.
func (t turns) take(ctx context.Context) (work context.Context, end func(), ok bool) {
	patience, queues := patienceOf(ctx)
	if !queues {
		return ctx, func() {}, true
	}
	select {
	case t <- struct{}{}:
		work, cancel := context.WithTimeout(ctx, relay.RequestTimeout(ctx))
		return work, func() { cancel(); <-t }, true
	case <-ctx.Done(): // the work fails with the cause
		return ctx, func() {}, true
	case <-time.After(patience):
		return nil, nil, false
	}
}

// patienceOf returns how long a call may wait for a turn. It reports false for a call that takes none.
func patienceOf(ctx context.Context) (patience time.Duration, queues bool) {
	timeout := relay.RequestTimeout(ctx)
	deadline, limited := ctx.Deadline()
	return max(time.Until(deadline)-timeout, timeout/50), timeout > 0 && limited
}
