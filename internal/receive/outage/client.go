package outage

import (
	"context"
	"log/slog"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// A client has neither a logger nor a status of its own. It reaches those of its consumer through
// the context of Receive, which comes from [Tracker.Await].

type trackerKey struct{}

// Logger returns the consumer's logger. It discards everything if the caller is no consumer.
func Logger(ctx context.Context) *slog.Logger {
	if t, ok := ctx.Value(trackerKey{}).(*Tracker); ok {
		return t.Log
	}
	return slog.New(slog.DiscardHandler)
}

// Partial reports that a part of the source is missing, such as one topic of several. Messages from
// the other parts do not end that outage. A call with a nil error does.
func Partial(ctx context.Context, err error) {
	t, ok := ctx.Value(trackerKey{}).(*Tracker)
	if !ok {
		return
	}
	cause := ""
	if err != nil {
		cause = errclass.CleanText(err.Error(), 1000)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if cause != "" && cause != t.partial {
		t.Log.Warn("a part of the "+t.What+" is missing", "error", cause)
	}
	t.partial = cause
}
