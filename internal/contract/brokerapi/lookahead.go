package brokerapi

// Lookahead is implemented by a Queuer that keeps events ready for its next free places. A place
// would otherwise be idle while the relay takes one result and encodes the next event.
type Lookahead interface {
	// Places replaces the concurrency for one destination.
	Places(destination string) int
}
