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
	timeout := relay.RequestTimeout(ctx)
	deadline, limited := ctx.Deadline()
	if timeout == 0 || !limited {
		return ctx, func() {}, true
	}
	select {
	case t <- struct{}{}:
		work, cancel := context.WithTimeout(ctx, timeout)
		return work, func() { cancel(); <-t }, true
	case <-ctx.Done(): // the work fails with the cause
		return ctx, func() {}, true
	case <-time.After(max(time.Until(deadline)-timeout, timeout/50)):
		return nil, nil, false
	}
}
