package brokerapi

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

type (
	requestTimeoutKey struct{}
	probeKey          struct{}
	siteKey           struct{}
)

// WithProbe returns a context that tells a [Broker] that the call probes a destination that is down.
// The broker should not send it on a connection that has just failed.
func WithProbe(ctx context.Context) context.Context { return context.WithValue(ctx, probeKey{}, true) }

// IsProbe reports true for a context of [WithProbe].
func IsProbe(ctx context.Context) bool { return ctx.Value(probeKey{}) != nil }

// WithRequestTimeout returns a context that tells a [driver.Queuer] how long each request may take.
func WithRequestTimeout(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, requestTimeoutKey{}, d)
}

// RequestTimeout returns the time that [WithRequestTimeout] set, or 0.
func RequestTimeout(ctx context.Context) time.Duration {
	d, _ := ctx.Value(requestTimeoutKey{}).(time.Duration)
	return d
}

// UntilStop implements relay.UntilStop.
func UntilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	run, ok := RunOf(ctx)
	if !ok {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	if run.Err() != nil {
		cancel(errclass.ErrNotSent)
	}
	release := context.AfterFunc(run, func() { cancel(errclass.ErrNotSent) })
	return ctx, func() { release(); cancel(nil) }
}

// WithSite returns the context for a Publish that must change nothing on another server than the
// one with this [Site].ID.
func WithSite(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, siteKey{}, id)
}

// SiteOf returns the ID that [WithSite] has set, or "" if any server will do.
func SiteOf(ctx context.Context) string {
	id, _ := ctx.Value(siteKey{}).(string)
	return id
}
