package relay

import (
	"context"
	"time"

	"github.com/postrider/postrider/relay/internal/adapter"
)

// WithSite returns the context for a Publish that must change nothing on another server than the
// one with this [Site].ID.
func WithSite(ctx context.Context, id string) context.Context { return adapter.WithSite(ctx, id) }

// SiteOf returns the ID that [WithSite] has set, or "" if any server will do.
func SiteOf(ctx context.Context) string { return adapter.SiteOf(ctx) }

// WithLimits returns a context that carries l.
func WithLimits(ctx context.Context, l Limits) context.Context { return adapter.WithLimits(ctx, l) }

// LimitsOf returns the limits that [WithLimits] set. Those that were not set are
// [math.MaxInt64] and [LongestWait].
func LimitsOf(ctx context.Context) Limits { return adapter.LimitsOf(ctx) }

// WithClaimBytes returns a context that bounds the payloads of one call of [Claimer].Compete.
func WithClaimBytes(ctx context.Context, bytes int64) context.Context {
	return adapter.WithClaimBytes(ctx, bytes)
}

// ClaimBytes returns the bound that [WithClaimBytes] set, or [math.MaxInt64]. A [Claimer]
// stops loading rows after the row with which their payloads reach the bound. The rows
// that it does not load stay unchanged and do not count as claimed.
func ClaimBytes(ctx context.Context) int64 { return adapter.ClaimBytes(ctx) }

// WithoutRetries returns a context with which [Claimer].Compete claims no row that is held
// for a retry. Such rows are the oldest, so they could fill every claim.
func WithoutRetries(ctx context.Context) context.Context { return adapter.WithoutRetries(ctx) }

// ClaimsRetries reports false for a context of [WithoutRetries].
func ClaimsRetries(ctx context.Context) bool { return adapter.ClaimsRetries(ctx) }

// WithProbe returns a context that tells a [Broker] that the call probes a destination that is down.
// The broker should not send it on a connection that has just failed.
func WithProbe(ctx context.Context) context.Context { return adapter.WithProbe(ctx) }

// IsProbe reports true for a context of [WithProbe].
func IsProbe(ctx context.Context) bool { return adapter.IsProbe(ctx) }

// WithRequestTimeout returns a context that tells a [Queuer] how long each request may take.
func WithRequestTimeout(ctx context.Context, d time.Duration) context.Context {
	return adapter.WithRequestTimeout(ctx, d)
}

// RequestTimeout returns the time that [WithRequestTimeout] set, or 0.
func RequestTimeout(ctx context.Context) time.Duration { return adapter.RequestTimeout(ctx) }

// UntilStop returns a context for a [Queuer]'s wait for a turn. It also ends when the relay begins
// to stop, with the cause [ErrNotSent]. The context of Publish lasts longer, so that the requests in
// flight can finish.
func UntilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	return adapter.UntilStop(ctx)
}

// CountPostponed returns a context for one call of Settle or Compete. After that call has
// succeeded, count returns how many of its dead letters the store has held for a retry instead.
func CountPostponed(ctx context.Context) (_ context.Context, count func() int) {
	return adapter.CountPostponed(ctx)
}

// NotePostponed tells the caller of Settle or Compete that a row of [Settlement].Dead is held for
// a retry instead. A row counts once, however often it is noted.
func NotePostponed(ctx context.Context, ref Ref) { adapter.NotePostponed(ctx, ref) }
