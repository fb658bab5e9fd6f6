// Package redis publishes events to Redis Streams.
//
// An event counts as accepted when the server answers its XADD with an entry id. With
// Config.WaitReplicas, that many replicas must also have it. Whether the entry is on disk
// depends on the server's configuration; see [Broker.Check].
//
// # How Publish works
//
//	Publish ──► turn 1: first event of each key ──► one pipeline ──► answers
//	            turn 2: the next of each key whose event was accepted
//	            …
//
// The server answers each command of a pipeline separately, and a failed command does not
// stop the next. An event is therefore sent only after the previous event of its key was
// accepted. After any failure, the later events of that key are not sent and report
// relay.ErrHeld. Many keys share a pipeline, and a few busy keys send several events
// in one script each, if the user may run scripts. The longer the round trip, the more keys
// do. The events that still wait after half of the call's time report relay.ErrNotSent.
//
// # Why a late command cannot reorder a key
//
// A connection belongs to one call at a time, and it is closed when that call's context
// ends. The client library's own retries, reconnects and timeouts are switched off.
//
// # Which server gets a stream
//
// Streams are written on the master. That is the host in the URL, the host that the
// sentinels name, or the cluster node that owns the stream's slot. The broker recognizes a
// cluster by its redirects (MOVED, ASK). It follows them within the call, because a
// redirected command was not executed.
//
// With sentinels, an answer counts only after the sentinels confirm that the server is
// still the master and that no failover has begun.
//
// The streams of one topic form one failure domain; see [Broker.Destination].
package redis
