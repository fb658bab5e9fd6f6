// Package storetest is the conformance suite for stores. It has one test case for each
// sentence of the contracts in package relay, and a benchmark.
//
// A store's test gives [Run] a function that creates a [Harness]. A Harness provides a
// new, empty outbox, transactions that write to it, and a way to read its tables. [SQL]
// provides the last two for a database/sql pool. The cases of an optional interface
// (storeapi.Leaser, Waker, Claimer, Reporter) are skipped, with a message, if the store does
// not implement it.
package storetest
