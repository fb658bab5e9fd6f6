package adapter

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// The relay tells stores and brokers its limits through the context of each call. That way
// they also pass through wrappers that know only the methods of the interfaces.

type (
	limitsKey         struct{}
	claimBytesKey     struct{}
	withoutRetriesKey struct{}
	requestTimeoutKey struct{}
	probeKey          struct{}
)

// WithLimits returns a context that carries l.
func WithLimits(ctx context.Context, l driver.Limits) context.Context {
	return context.WithValue(ctx, limitsKey{}, l)
}

// LimitsOf implements relay.LimitsOf.
func LimitsOf(ctx context.Context) driver.Limits {
	l, _ := ctx.Value(limitsKey{}).(driver.Limits)
	return driver.Limits{RowBytes: cmp.Or(l.RowBytes, math.MaxInt64), LongestWait: cmp.Or(l.LongestWait, backoff.LongestWait)}
}

// WithClaimBytes returns a context that bounds the payloads of one call of [driver.Claimer].Compete.
func WithClaimBytes(ctx context.Context, bytes int64) context.Context {
	return context.WithValue(ctx, claimBytesKey{}, bytes)
}

// ClaimBytes implements relay.ClaimBytes.
func ClaimBytes(ctx context.Context) int64 {
	if bytes, ok := ctx.Value(claimBytesKey{}).(int64); ok {
		return bytes
	}
	return math.MaxInt64
}

// WithoutRetries implements relay.WithoutRetries.
func WithoutRetries(ctx context.Context) context.Context {
	return context.WithValue(ctx, withoutRetriesKey{}, true)
}

// ClaimsRetries reports false for a context of [WithoutRetries].
func ClaimsRetries(ctx context.Context) bool { return ctx.Value(withoutRetriesKey{}) == nil }

// WithProbe implements relay.WithProbe.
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
	run, ok := ability.RunOf(ctx)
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

type siteKey struct{}

// WithSite implements relay.WithSite.
func WithSite(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, siteKey{}, id)
}

// SiteOf returns the ID that [WithSite] has set, or "" if any server will do.
func SiteOf(ctx context.Context) string {
	id, _ := ctx.Value(siteKey{}).(string)
	return id
}

type postponedKey struct{}

// CountPostponed implements relay.CountPostponed.
func CountPostponed(ctx context.Context) (_ context.Context, count func() int) {
	refs := new(sync.Map)
	return context.WithValue(ctx, postponedKey{}, refs), func() (n int) {
		for range refs.Range {
			n++
		}
		return n
	}
}

// NotePostponed implements relay.NotePostponed.
func NotePostponed(ctx context.Context, ref driver.Ref) {
	if refs, ok := ctx.Value(postponedKey{}).(*sync.Map); ok {
		refs.Store(ref, nil)
	}
}
