package membership

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// leaseDeadline cancels the publishes in flight when the lease expires. A publish may therefore take
// longer than a lease, and is still given up before another relay takes its keys. A timer does
// the cancelling, so it does not wait for the loop.
type leaseDeadline struct {
	ctx   context.Context //nolint:containedctx // the parent of the publishes
	timer *time.Timer
}

// leaseExpiry is the cause of that cancellation.
type leaseExpiry struct{ logged sync.Once }

func (*leaseExpiry) Error() string { return "the lease has expired" }

// extend moves the expiry. If that has passed already, later publishes get a new context.
func (t *leaseDeadline) extend(parent context.Context, until time.Time) {
	if t.timer != nil && t.timer.Stop() {
		t.timer.Reset(time.Until(until))
		return
	}
	ctx, cancel := context.WithCancelCause(parent)
	t.ctx, t.timer = ctx, time.AfterFunc(time.Until(until), func() { cancel(&leaseExpiry{}) })
}

// ExcuseExpired postpones the events that the lease's expiry has cut off. Their failure says
// nothing about them or their destination. It logs that once for each expiry, and any goroutine may call it.
func ExcuseExpired(ctx context.Context, errs []error, log *slog.Logger) {
	expiry, expired := errors.AsType[*leaseExpiry](context.Cause(ctx))
	if !expired {
		return
	}
	for i, err := range errs {
		if err != nil && !errclass.Refused(err) {
			errs[i] = errclass.ErrNotSent
			expiry.logged.Do(func() {
				log.Warn("lease expired: requests in flight were cancelled, and their events are sent again",
					errclass.HintAttr("the database has confirmed no renewal in time: check it and the relay's CPU, or raise relay.lease"))
			})
		}
	}
}
