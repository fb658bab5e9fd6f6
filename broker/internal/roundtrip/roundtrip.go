// Package roundtrip tells an adapter how far away its server is.
//
// A fast path that saves round trips costs the server more for each event. It pays at a
// distance, and not on a local network, so adapters choose by what they have measured.
package roundtrip

import (
	"sync/atomic"
	"time"
)

// Quickest is the shortest time in which a server has answered. Load only lengthens an
// answer, so the shortest one is nearest to the network's share. It is safe for concurrent use.
type Quickest struct{ nanos atomic.Int64 }

// Note records the time of an answer.
func (q *Quickest) Note(took time.Duration) {
	for {
		known := q.nanos.Load()
		if known != 0 && known <= int64(took) || q.nanos.CompareAndSwap(known, max(int64(took), 1)) {
			return
		}
	}
}

// Get returns the shortest time, or 0 before the first answer.
func (q *Quickest) Get() time.Duration { return time.Duration(q.nanos.Load()) }

// Forget starts over, because a new connection may lead to another server.
func (q *Quickest) Forget() { q.nanos.Store(0) }
