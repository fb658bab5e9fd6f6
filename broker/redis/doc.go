// Package redis publishes events to Redis Streams.
//
// Accepted means that the server has answered the event's own XADD with the id
// of its entry, and with Config.WaitReplicas that as many replicas have it. What
// such an answer is worth on disk is the server's configuration: see
// [Broker.Check].
//
// # How a call runs
//
//	Publish ──► turn 1: first event of each key ──► one pipeline ──► answers
//	            turn 2: the next of each key whose event was accepted
//	            …
//
// A server runs the commands of a pipeline one by one and answers each: one that
// fails (out of memory for a moment, a slot that moves away) does not stop the
// next. So an event is sent only when the one before it of its key has been
// accepted, and a failure of any kind ends its key: the rest reports
// relay.ErrHeld. Many keys share a pipeline; a single key costs one round trip
// per event.
//
// # Why nothing can be sent late
//
// A connection belongs to one call at a time. When the call's context ends, the
// connection is closed, with whatever hangs in it. The client's own retries,
// redials and timeouts are off.
//
// # Where a stream is written
//
// At the master: the host of the URL, the one that the sentinels name, or in a
// cluster the owner of the stream's slot. A cluster is known by its redirects
// (MOVED, ASK), which are followed within the call: a redirected command has not
// been executed.
//
// With sentinels, an answer of the master counts only after the sentinels have
// confirmed that it is still the master and that no failover has begun.
//
// # What fails as one
//
// The streams of one topic, see [Broker.Destination].
package redis
