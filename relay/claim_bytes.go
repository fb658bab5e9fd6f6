package relay

import (
	"context"
	"math"
)

type claimBytesKey struct{}

// WithClaimBytes returns a context that bounds the payloads of one call of
// [Claimer].Compete. The bound travels in the context, so that it also reaches a store
// through wrappers that know only the method Compete.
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
