package destination

import (
	"context"
	"errors"
	"time"
)

// WebhookTimeout is how long a webhook may take unless relay.publish_timeout is set. It is the least
// that Standard Webhooks advises, and ends before the default relay.drain_timeout.
const WebhookTimeout = 15 * time.Second

type leastTimeoutKey struct{}

// WithLeastTimeout returns a context which tells a webhook that nobody has chosen its timeout. A request
// that keeps other URLs waiting may then be given up after d.
func WithLeastTimeout(ctx context.Context, d time.Duration) context.Context {
	return context.WithValue(ctx, leastTimeoutKey{}, d)
}

// LeastTimeout returns what [WithLeastTimeout] has set, or 0.
func LeastTimeout(ctx context.Context) time.Duration {
	d, _ := ctx.Value(leastTimeoutKey{}).(time.Duration)
	return d
}

// CustomerError is a failure of a customer's server, which is no incident of the relay's operator.
// Any other outage on the way to a customer is one.
type CustomerError struct {
	Err error
	// Sent says that the customer may have got the request. It then counts as an attempt.
	Sent bool
}

func (e *CustomerError) Error() string { return e.Err.Error() }
func (e *CustomerError) Unwrap() error { return e.Err }

// IsCustomerError reports whether err wraps a [CustomerError].
func IsCustomerError(err error) bool {
	_, ok := errors.AsType[*CustomerError](err)
	return ok
}

// ReachedCustomer reports whether err is the failure of a request that a customer may have got.
func ReachedCustomer(err error) bool {
	failure, ok := errors.AsType[*CustomerError](err)
	return ok && failure.Sent
}

// MissedCustomer reports whether err says that a customer could not be connected to.
func MissedCustomer(err error) bool { return IsCustomerError(err) && !ReachedCustomer(err) }
