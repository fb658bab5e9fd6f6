package brokerapi

import "context"

type runKey struct{}

// WithRun tells a broker's call which context ends when the relay begins to stop.
func WithRun(ctx, run context.Context) context.Context { return context.WithValue(ctx, runKey{}, run) }

// RunOf returns the context that [WithRun] has set.
func RunOf(ctx context.Context) (run context.Context, ok bool) {
	run, ok = ctx.Value(runKey{}).(context.Context)
	return run, ok
}

// Stopping reports whether that context has ended. A call that need not wait saves the cost of
// relay.UntilStop with it.
func Stopping(ctx context.Context) bool {
	run, ok := RunOf(ctx)
	return ok && run.Err() != nil
}
