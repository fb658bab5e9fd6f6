package inboxdb

import "context"

// Caller is implemented by a consumer's client that makes each attempt itself, and keeps the
// retries and the dead letters. Its consumer is never run. D is always consumer.Delivery.
type Caller[D, E any] interface {
	// Attach is called once, by consumer.New.
	Attach(Direct[D, E])
}

// Direct is what a consumer offers to a [Caller]. The error of an attempt is marked with
// relay.Rejected, errclass.Declined, relay.Unavailable or calls.TimedOut.
type Direct[D, E any] interface {
	// Decode reads the event of a delivery.
	Decode(d D) (E, error)
	// Slots has a token for each open transaction of the consumers that share a limit. It is nil
	// without a limit. Try leaves it to the caller, so that the wait is no part of the attempt.
	Slots() chan struct{}
	// Try applies the event in a transaction with its inbox row, unless that row exists.
	Try(ctx context.Context, e E) error
	// TryWithoutTx makes an attempt with call, and does not use the database.
	TryWithoutTx(ctx context.Context, e E, call func(context.Context) error) error
	// Check returns an error if the database answers that the inbox cannot be used.
	Check(ctx context.Context) error
}
