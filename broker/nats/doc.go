// Package nats publishes events to NATS JetStream.
//
// An event counts as accepted when the stream acknowledges that it has stored the message.
// The package never uses a core NATS publish without an acknowledgement.
//
// # How Publish works
//
//	Publish ──► heads of all keys ──► server ──► stream
//	               ▲                               │ ack, to one inbox per connection
//	               └──── next event of the key ◄───┘
//
// The first event of each key is sent at once. The goroutine that reads its
// acknowledgement sends the next event of that key. Keys do not wait for each other. After
// any failure, the later events of that key report relay.ErrHeld.
//
// To save a busy key a round trip per event, a long run of events after an acknowledged
// one goes as an atomic batch, if the stream is known to store batches safely. The longer
// the round trip, the more keys get batches. The events of a refused batch are sent singly,
// and those that remain after half of the call's time report relay.ErrNotSent. A batch
// without an answer fails its first event and holds the rest; the stream may have stored
// them, in order, and then drops their retries.
//
// All acknowledgements arrive on one wildcard subscription, and their subject identifies
// the call and the event. This replaces the futures of nats.go, which decode each
// acknowledgement as JSON and use two channels per message.
//
// # Why a late message cannot reorder a key
//
// The client buffers nothing while it reconnects, so a publish fails at once. It drops the
// buffer of a lost connection. The network may still deliver an abandoned publish later.
// In that case either no later event of its key was sent, or the stream's duplicate window
// removes it.
//
// A server that stops reading blocks the client's write. If the context of a call ends
// meanwhile, the broker closes the connection and reconnects.
//
// The subjects of one topic form one failure domain; see [Broker.Destination].
package nats
