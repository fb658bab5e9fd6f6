package membership

import (
	"context"
	"errors"
	"time"

	"github.com/postrider/postrider/relay/internal/errclass"
)

// leaseDeadline cancels the publishes in flight when the lease expires. A publish may therefore take
// longer than a lease, and is still given up before another relay takes its keys. A timer does
// the cancelling, so it does not wait for the loop.
type leaseDeadline struct {
	ctx   context.Context //nolint:containedctx // the parent of the publishes
	timer *time.Timer
}

var errLeaseExpired = errors.New("the lease has expired")

// extend moves the expiry. If that has passed already, later publishes get a new context.
func (t *leaseDeadline) extend(parent context.Context, until time.Time) {
	if t.timer != nil && t.timer.Stop() {
		t.timer.Reset(time.Until(until))
		return
	}
	ctx, cancel := context.WithCancelCause(parent)
	t.ctx, t.timer = ctx, time.AfterFunc(time.Until(until), func() { cancel(errLeaseExpired) })
}

// ExcuseExpired postpones the events that the lease's expiry has cut off. Their failure says
// nothing about them or their destination.
func ExcuseExpired(ctx context.Context, errs []error) {
	if !errors.Is(context.Cause(ctx), errLeaseExpired) {
		return
	}
	for i, err := range errs {
		if err != nil && !errclass.Refused(err) {
			errs[i] = errclass.ErrNotSent
		}
	}
}
