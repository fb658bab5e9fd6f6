package destination

import (
	"errors"
	"time"
)

// WebhookTimeout is how long a webhook may take unless relay.publish_timeout is set. It is the least
// that Standard Webhooks advises, and ends before the default relay.drain_timeout.
const WebhookTimeout = 15 * time.Second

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
