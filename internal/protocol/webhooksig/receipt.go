package webhooksig

import "strconv"

// Postrider's own response headers.
const (
	// HeaderReceipt proves that the holder of the secret gave an answer.
	HeaderReceipt = "Postrider-Receipt"
	// HeaderRetry says why a handler has answered 413 or 503.
	HeaderRetry = "Postrider-Retry"
	// HeaderCause has the error with which a task queue has failed a forwarder.
	HeaderCause = "Postrider-Cause"
	// RetryNever declines an event.
	RetryNever = "never"
	// RetryHung explains a 503: calls that have exceeded their timeout take all places of a handler.
	RetryHung = "hung"
	// RetryUnforwarded explains a 503: the event is a task, and the handler gave it to no forwarder.
	RetryUnforwarded = "unforwarded"
	// RetryGuess explains a 503: the handler's error looks like an outage, but its event may have caused it.
	RetryGuess = "guess"
)

// Receipt signs "receipt.<id>.<timestamp>.<status>" in the way of a request.
func Receipt(secret []byte, id, timestamp string, status int) string {
	return Sign([][]byte{secret}, "receipt."+id, timestamp, []byte(strconv.Itoa(status)))
}

// VerifyReceipt reports whether the receipt was made for this request and status with one of the secrets.
func VerifyReceipt(secrets [][]byte, id, timestamp string, status int, receipt string) bool {
	return Verify(secrets, "receipt."+id, timestamp, []byte(strconv.Itoa(status)), receipt)
}
