// Package limits holds what the stores share to check their settings, and to enforce
// [storeapi.Limits]: the bounds on rows, headers and waits.
package limits

import (
	"context"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// Unload marks r as unloaded if its largest part exceeds limit, and reports whether it did.
// Such a row keeps nothing large, so it costs almost nothing in a batch.
func Unload(r *storeapi.Row, largest, limit int64) bool {
	if largest <= limit {
		return false
	}
	r.Unloaded, r.Payload, r.Headers = largest, nil, nil
	if len(r.Type) > shortText {
		r.Type = ""
	}
	if len(r.ContentType) > shortText {
		r.ContentType = ""
	}
	return true
}

// shortText is the length up to which an unloaded row keeps its type and its content type.
const shortText = 255

// Rewritable is the size of the largest value with which a row may be written in SQLite.
// Any UPDATE or copy of a row loads all of it into the process, about twice.
func Rewritable(ctx context.Context) int64 { return RewritableUnder(storeapi.LimitsOf(ctx).RowBytes) }

// RewritableUnder is [Rewritable] for a given value of [storeapi.Limits].RowBytes.
func RewritableUnder(rowBytes int64) int64 { return max(rowBytes, 64<<20) }

// LongestWait returns how far ahead a retry time may lie before it counts as due. A store's
// own maxBackoff takes precedence over the relay's limit unless it is the default.
func LongestWait(ctx context.Context, maxBackoff time.Duration) time.Duration {
	if maxBackoff != storeapi.LongestWait {
		return maxBackoff
	}
	return storeapi.LimitsOf(ctx).LongestWait
}

// LongestNext bounds the waits that a store returns. A time.Duration ends at 292 years.
const LongestNext = 30 * 24 * time.Hour

// Wait converts n units to a duration between 0 and [LongestNext].
func Wait(n int64, unit time.Duration) time.Duration {
	return time.Duration(min(max(n, 0), int64(LongestNext/unit))) * unit
}

// Publish calls the publish function of a competing claim with a context that ends after timeout.
func Publish(ctx context.Context, timeout time.Duration, rows []storeapi.Row, publish func(context.Context, []storeapi.Row) storeapi.Settlement) storeapi.Settlement {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return publish(ctx, rows)
}

// NotNegative returns an error that names a setting if its duration is negative.
func NotNegative(name string, d time.Duration) error {
	if d < 0 {
		return fmt.Errorf("%s: %v is negative", name, d)
	}
	return nil
}
