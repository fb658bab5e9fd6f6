// Package mongodb is the relay's store for MongoDB 7.0 or later. It reads the outbox, moves
// delivered events into the history, keeps the relays' leases and runs background maintenance.
//
// # Order
//
// A writer inserts seq as Timestamp(0, 0), and the server replaces it with the next tick of the
// cluster time. That is the row number: it rises with each insert, also across a failover. All
// queries of one read share a snapshot of what a majority has committed, so a read neither sees
// an event without its committed predecessors nor an event that a failover can lose.
//
// # Few transactions
//
// MongoDB does not end a transaction when its client dies. Its locks stay for a minute, and would
// stall the relay that takes over. So the store uses writes that are atomic for one document and
// can be repeated, each with write concern majority:
//
//	delivered   copy the event to the history under an _id made from it, then delete it
//	marks       update the documents in order
//	leases      one document for each relay, with its lanes under a unique index
//
// A dead letter does need a transaction, because it must move under a live lease, and so does a
// split (split.go). Each writes a heartbeat, as the operators' transactions do, and a relay that
// waits for it kills it once the heartbeat has stopped.
//
// The relay writes only to documents that are committed, and changes no index. So it never
// conflicts with an application's transaction.
//
// # Tail mode
//
// By default, a relay that owns all lanes takes new events from a change stream. The stream has no
// stored position. It only continues the relay's last fetch, and whatever it cannot describe is
// left to another fetch. That stream then also wakes the relay and proves the floors.
//
// # Floors
//
// The indexes keep the entries of deleted events for a while, and floors let a read begin above
// them. A relay may not list open transactions, so any seq can still commit. The proof rests on
// the oplog instead:
//
//  1. The store finds the floors in one snapshot, in which they are exact.
//  2. From the time of that snapshot, a change stream reports each change that can put a ready
//     event below them. A late insert lowers the floors, and any other such change ends them.
//  3. A read trusts the floors only once the stream has reached the time of the read's snapshot.
//     A fetch scans while it waits for that, and scans again if the floors have changed.
//
// If the stream is refused, slow, or resumed on any server, reads do without floors.
//
// # Limits
//
// MongoDB has no SKIP LOCKED and no lock that ends with a connection. The store therefore offers
// no competing claims, and a takeover after a crash waits for the lease.
//
// On a sharded cluster, the outbox must be unsharded. The store opens no change stream there, so it
// has no tail mode, wake-ups or floors.
package mongodb
