package callctx

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"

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
	RunKey            struct{}
)

// WithLimits returns a context that carries l.
func WithLimits(ctx context.Context, l driver.Limits) context.Context {
	return context.WithValue(ctx, limitsKey{}, l)
}

// LimitsOf returns the limits that [WithLimits] set. Those that were not set are
// [math.MaxInt64] and [LongestWait].
func LimitsOf(ctx context.Context) driver.Limits {
	l, _ := ctx.Value(limitsKey{}).(driver.Limits)
	return driver.Limits{RowBytes: cmp.Or(l.RowBytes, math.MaxInt64), LongestWait: cmp.Or(l.LongestWait, backoff.LongestWait)}
}

// WithClaimBytes returns a context that bounds the payloads of one call of [Claimer].Compete.
func WithClaimBytes(ctx context.Context, bytes int64) context.Context {
	return context.WithValue(ctx, claimBytesKey{}, bytes)
}

// ClaimBytes returns the bound that [WithClaimBytes] set, or [math.MaxInt64]. A [Claimer]
// stops loading rows after the row with which their payloads reach the bound. The rows
// that it does not load stay unchanged and do not count as claimed.
func ClaimBytes(ctx context.Context) int64 {
	if bytes, ok := ctx.Value(claimBytesKey{}).(int64); ok {
		return bytes
	}
	return math.MaxInt64
}

// WithoutRetries returns a context with which [Claimer].Compete claims no row that is held
// for a retry. Such rows are the oldest, so they could fill every claim.
func WithoutRetries(ctx context.Context) context.Context {
	return context.WithValue(ctx, withoutRetriesKey{}, true)
}

// ClaimsRetries reports false for a context of [WithoutRetries].
func ClaimsRetries(ctx context.Context) bool { return ctx.Value(withoutRetriesKey{}) == nil }

// WithProbe returns a context that tells a [Broker] that the call probes a destination that is down.
// The broker should not send it on a connection that has just failed.
func WithProbe(ctx context.Context) context.Context { return context.WithValue(ctx, probeKey{}, true) }

// IsProbe reports true for a context of [WithProbe].
func IsProbe(ctx context.Context) bool { return ctx.Value(probeKey{}) != nil }

// WithRequestTimeout returns a context that tells a [Queuer] how long each request may take.
func WithRequestTimeout(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, requestTimeoutKey{}, d)
}

// RequestTimeout returns the time that [WithRequestTimeout] set, or 0.
func RequestTimeout(ctx context.Context) time.Duration {
	d, _ := ctx.Value(requestTimeoutKey{}).(time.Duration)
	return d
}

// UntilStop returns a context for a [Queuer]'s wait for a turn. It also ends when the relay begins
// to stop, with the cause [ErrNotSent]. The context of Publish lasts longer, so that the requests in
// flight can finish.
func UntilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	run, ok := ctx.Value(RunKey{}).(context.Context)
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

type postponedKey struct{}

// CountPostponed returns a context for one call of Settle or Compete. After that call has
// succeeded, count returns how many of its dead letters the store has held for a retry instead.
func CountPostponed(ctx context.Context) (_ context.Context, count func() int) {
	refs := new(sync.Map)
	return context.WithValue(ctx, postponedKey{}, refs), func() (n int) {
		for range refs.Range {
			n++
		}
		return n
	}
}

// NotePostponed tells the caller of Settle or Compete that a row of [Settlement].Dead is held for
// a retry instead. A row counts once, however often it is noted.
func NotePostponed(ctx context.Context, ref driver.Ref) {
	if refs, ok := ctx.Value(postponedKey{}).(*sync.Map); ok {
		refs.Store(ref, nil)
	}
}
