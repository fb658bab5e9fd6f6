package relay

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
)

// SiteOf returns the [Site].ID of the only server that a [Locator] may change in this Publish, or
// "" if any server will do.
func SiteOf(ctx context.Context) string { return brokerapi.SiteOf(ctx) }

// IsProbe reports whether a Publish probes a destination that is down. The broker should not send it
// on a connection that has just failed.
func IsProbe(ctx context.Context) bool { return brokerapi.IsProbe(ctx) }

// RequestTimeout returns how long each request of a [Queuer] may take, or 0.
func RequestTimeout(ctx context.Context) time.Duration { return brokerapi.RequestTimeout(ctx) }

// UntilStop returns a context for a [Queuer]'s wait for a turn. It also ends when the relay begins
// to stop, with the cause [ErrNotSent]. The context of Publish lasts longer, so that the requests in
// flight can finish.
func UntilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	return brokerapi.UntilStop(ctx)
}
