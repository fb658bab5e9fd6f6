package storeapi

import (
	"cmp"
	"context"
	"math"
	"sync"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// The relay tells stores its limits through the context of each call. That way
// they also pass through wrappers that know only the methods of the interfaces.

type (
	limitsKey         struct{}
	claimBytesKey     struct{}
	withoutRetriesKey struct{}
)

// WithLimits returns a context that carries l.
func WithLimits(ctx context.Context, l Limits) context.Context {
	return context.WithValue(ctx, limitsKey{}, l)
}

// LimitsOf returns the limits that [WithLimits] set. Those that were not set are
// [math.MaxInt64] and [LongestWait].
func LimitsOf(ctx context.Context) Limits {
	l, _ := ctx.Value(limitsKey{}).(Limits)
	return Limits{RowBytes: cmp.Or(l.RowBytes, math.MaxInt64), LongestWait: cmp.Or(l.LongestWait, LongestWait)}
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
func NotePostponed(ctx context.Context, ref Ref) {
	if refs, ok := ctx.Value(postponedKey{}).(*sync.Map); ok {
		refs.Store(ref, nil)
	}
}

// LongestWait is the default of [Limits].LongestWait: more than the default retry schedule or a
// destination's Retry-After ever asks an event to wait.
const LongestWait = errclass.LongestRetryAfter * 11 / 10
