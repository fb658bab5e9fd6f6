package brokerapi

import "errors"

// ReceiverDown marks the answer of a receiver which says that it takes no events at the moment,
// whoever sends them.
func ReceiverDown(answer error) error { return receiverDown{answer} }

// IsReceiverDown reports whether err has that mark.
func IsReceiverDown(err error) bool {
	_, marked := errors.AsType[receiverDown](err)
	return marked
}

type receiverDown struct{ error }

func (r receiverDown) Unwrap() error { return r.error }
