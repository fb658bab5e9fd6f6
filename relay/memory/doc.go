// Package memory is an in-memory store and broker for tests. It is also the reference
// implementation of the contracts in package relay. Do not use it in production, because
// it stores nothing durably.
//
// Any number of [Store] values can share a [Database], as clients share a server.
// Likewise, [Broker] values share a [Server]. The package is deterministic and works
// inside testing/synctest: it uses only package time, takes ids from counters, and leaves
// no goroutine running after a call.
//
// # How the store imitates a database
//
// A row gets its id at the insert and becomes visible at the commit, so a lower id can
// appear after a higher one. A fetch sees one snapshot. Each write is one transaction. A
// commit sends the wake-up notification if the transaction inserted a row while the
// notification was armed.
//
// # Choices that the contract leaves open
//
// The empty key has no order, so a held event without a key delays no other event. Reading
// the empty key returns each of its held rows that is due. Marking an already held row
// [storeapi.HeldBehind] changes nothing, so a late mark from another relay cannot unblock it.
// A dead letter whose fencing token is not live is skipped and counted as missed.
package memory
