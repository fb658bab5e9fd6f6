// Package fairness keeps a slow destination or a busy key from delaying all others. Their rows are the
// oldest, so they would fill the buffer and every fetch.
//
// The [Evictor] limits each destination to its allowance of the buffer ([admit.Flow]). The rows beyond
// it go back to the table, in the cheapest way that keeps fetches from bringing them again:
//
//	dropped   if fetches can leave the destination's topics out; that costs nothing
//	skipped   if the topics have other destinations too; their ids stay in memory (skipped.go)
//	held      otherwise, and for the backlog of a busy key; each row is marked in the table
//
// The [Filter] decides what each fetch leaves out. It has two special kinds of fetch:
//
//	a look    reads a topic that has skipped rows, and leaves out their ids (look.go)
//	a pass    leaves out busy keys while their backlogs are being held or skipped (bypass.go)
//
// The order of a key depends on none of this. Whatever the package forgets, the table still has.
package fairness
