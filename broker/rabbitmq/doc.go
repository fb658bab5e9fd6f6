// Package rabbitmq publishes events to RabbitMQ over AMQP 0-9-1.
//
// An event counts as accepted when the server has confirmed the message and has not
// returned it. At least one queue then has the message, and so does every queue that it
// was routed to. RabbitMQ also confirms a message that matches no queue. Every message is
// therefore mandatory, and a returned message is a failure. Every message is also persistent,
// so that a durable queue keeps it across a restart of the server.
//
// # Addresses
//
// A destination is "<exchange>/<routing key>" or the name of a queue; see
// [Broker.EscapeToken].
//
// # How Publish works
//
//	Publish ──► heads of all keys ──► channel ──► queues
//	               ▲                                │ return?, confirm
//	               └──── next event of the key ◄────┘
//
// The first event of each key is sent at once. The next event of that key follows its
// confirm. Keys do not wait for each other, and a single key costs one round trip per
// event. After any failure, the later events of that key are not sent and report
// relay.ErrHeld.
//
// # Why each call has its own channel
//
// The server closes the channel when it refuses a publish, for example because of a
// missing exchange, a missing permission or an oversized message. All outstanding confirms
// on that channel are then lost. With separate channels, calls share only the connection
// and cannot fail each other. A channel with missing confirms is not reused, so late
// confirms reach no other call. If the refusal was for one message, the call resends the
// unconfirmed events on a new channel, one at a time unless the refusal shows which it was.
//
// # Why a late message cannot reorder a key
//
// At most one event of each key is in flight. If it reaches the server after its call was
// abandoned, no later event of its key has been sent.
//
// A server that is short of disk or memory stops reading, which blocks the client's write.
// If the context of a call ends meanwhile, the broker closes the connection, and the next
// call reconnects.
package rabbitmq
