package relay

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
)

// SiteOf returns the [Site].ID of the only server that a [Locator] may change in this Publish, or
// "" if any server will do.
func SiteOf(ctx context.Context) string { return brokerapi.CallOf(ctx).Site }

// IsProbe reports whether a Publish probes a destination that is down. The broker should not send it
// on a connection that has just failed.
func IsProbe(ctx context.Context) bool { return brokerapi.CallOf(ctx).Probe }

// RequestTimeout returns how long each request of a [Queuer] may take, or 0.
func RequestTimeout(ctx context.Context) time.Duration { return brokerapi.CallOf(ctx).RequestTimeout }

// UntilStop returns a context for a [Queuer]'s wait for a turn. It also ends when the relay begins
// to stop, with the cause [ErrNotSent]. The context of Publish lasts longer, so that the requests in
// flight can finish.
func UntilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	run := brokerapi.CallOf(ctx).Run
	if run == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	if run.Err() != nil {
		cancel(ErrNotSent)
	}
	release := context.AfterFunc(run, func() { cancel(ErrNotSent) })
	return ctx, func() { release(); cancel(nil) }
}
