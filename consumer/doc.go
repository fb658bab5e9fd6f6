// Package consumer applies events exactly once. It receives messages, runs a handler for
// each in a transaction that also inserts the inbox row, and acknowledges after the
// commit. A [Mux] chooses the handler by event type, and [On] decodes JSON payloads.
//
//	client ──► decode ──► one queue per key ──► transaction ──► acknowledge
//	   ▲                                         │ inbox row
//	   └── pauses while the buffer is full       │ handler's changes
//	                                             └ commit
//
// # Order
//
// Messages of one key are handled one at a time, in the order in which the client delivers
// them. Different keys are handled concurrently. A failed message stays in the buffer and
// is retried. Later messages of its key wait for it, and other keys continue.
//
// # What happens to a message
//
//	handled               commit, acknowledge
//	duplicate             acknowledge; the inbox already has its row
//	rejected              roll back and retry; dead after Config.MaxAttempts attempts
//	database unavailable  roll back and retry without limit
//	dead                  commit a row in inbox and one in inbox_dead, acknowledge
//
// A message also becomes a dead letter if the handler returns relay.Permanent or panics,
// or if the message is not an event. With Config.MaxCrashes, so does a message that
// repeatedly kills the process. A message is acknowledged only after it was applied or
// stored in inbox_dead.
//
// After a lost acknowledgement or a crash, the message is delivered again and finds its
// inbox row. If two copies arrive at once, the second waits for the first at that row.
//
// # Clients
//
// A [Client] receives messages in one protocol. The packages below this one implement it.
// If you already have a consumer framework, package outbox/inbox alone removes duplicates;
// see docs/guides/go-consumer.md.
package consumer
