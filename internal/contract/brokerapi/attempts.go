package brokerapi

import "context"

// Attempt describes the Publish of a single event.
type Attempt struct {
	// Used counts the event's earlier attempts.
	Used int
	// Last says that the event is not retried if this attempt fails.
	Last bool
	// Drain says that the relay makes only one pass.
	Drain bool
}

type attemptKey struct{}

// WithAttempt returns the context for that Publish.
func WithAttempt(ctx context.Context, a Attempt) context.Context {
	if a == (Attempt{}) {
		return ctx
	}
	return context.WithValue(ctx, attemptKey{}, a)
}

// AttemptOf returns what [WithAttempt] has set, or the zero value.
func AttemptOf(ctx context.Context) Attempt {
	a, _ := ctx.Value(attemptKey{}).(Attempt)
	return a
}
