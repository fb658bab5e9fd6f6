package storeapi

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// Limits are the limits of the relay that calls a [Store]. Like a deadline, they bound every
// call, so they travel in its context.
type Limits struct {
	// RowBytes is the size of the largest payload, headers, type or content type that a store
	// may load. It returns a row with a larger one without it, and sets Row.Unloaded.
	RowBytes int64
	// LongestWait is more than this relay ever asks a row to wait. A retry time that lies
	// further ahead was written before the database's clock stepped back, and counts as due.
	LongestWait time.Duration
}

// LongestWait is the default of [Limits].LongestWait: more than the default retry schedule or a
// destination's Retry-After ever asks an event to wait.
const LongestWait = errclass.LongestRetryAfter * 11 / 10

type limitsKey struct{}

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
