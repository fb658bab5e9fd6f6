package outage

import (
	"context"
	"time"
)

// A request for messages returns only with messages or an error, so an idle source needs other
// signs that its outage is over.
const (
	// longestSearch is the time within which every client notices that its source is unavailable.
	longestSearch = time.Minute
	// calm is how long no error may follow an answer. A broker can answer one request and refuse the next.
	calm = 3 * time.Second
)

type answeredKey struct{}

// Await returns the context for one request for messages. The outage ends if the request is still
// open a moment after the client has called [Answered], or after a minute. Call stop when it returns.
func (t *Tracker) Await(ctx context.Context) (_ context.Context, stop func()) {
	quiet, answered := time.AfterFunc(longestSearch, t.Succeed), false
	return OnAnswer(context.WithValue(ctx, trackerKey{}, t), func() {
		if !answered {
			answered = true
			t.answered.Store(true)
			quiet.Reset(calm)
		}
	}), func() { quiet.Stop() }
}

// OnAnswer returns a context with which [Answered] calls report.
func OnAnswer(ctx context.Context, report func()) context.Context {
	return context.WithValue(ctx, answeredKey{}, report)
}

// Answered reports that the source works, and has no messages for this client. Only the goroutine
// that runs the client's Receive may call it, with the context of that call.
func Answered(ctx context.Context) {
	if report, ok := ctx.Value(answeredKey{}).(func()); ok {
		report()
	}
}
