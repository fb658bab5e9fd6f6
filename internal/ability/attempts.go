package ability

import "context"

type attemptsKey struct{}

// WithAttempts returns the context for the Publish of a single event that has used n attempts.
func WithAttempts(ctx context.Context, n int) context.Context {
	if n == 0 {
		return ctx
	}
	return context.WithValue(ctx, attemptsKey{}, n)
}

// AttemptsOf returns the number that [WithAttempts] has set, or 0.
func AttemptsOf(ctx context.Context) int {
	n, _ := ctx.Value(attemptsKey{}).(int)
	return n
}
