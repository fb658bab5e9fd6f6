// Package consumetest tests the commands that read from a broker, such as "consume", "reconcile"
// and "rewind", and the set-ups that lead from a writer to a consumer.
package consumetest
