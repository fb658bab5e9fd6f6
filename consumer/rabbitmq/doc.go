// Package rabbitmq receives events from a RabbitMQ queue and acknowledges each message
// separately.
//
// # Order
//
// A queue with a single active consumer delivers to one client at a time. When that
// client's channel closes, its unacknowledged messages return to their old positions, and
// the next client gets them first. So the order of keys survives crashes and lost
// connections, in quorum queues and in classic queues. Without a single active consumer,
// a classic queue is read with an exclusive subscription, and a quorum queue under a lock.
//
// This holds only for messages that return together. A message that the consumer hands
// back therefore stays unacknowledged until [Client.Close] closes the channel.
//
// # Delivery limits
//
// Each message that returns to a quorum queue uses one of its deliveries, so the client refuses
// a queue that limits them. If it may not read the queue's arguments, it stops reconnecting
// when messages near the default limit. It never lowers its prefetch: messages that have returned
// keep their order only if they are all taken, and returned, together.
//
// # Several processes
//
// The server delivers to one process, and the others stand by. For more throughput, use
// several queues, or set Config.Shared, which gives up the order of keys.
//
// # Connections
//
// Each client has its own connection. It reconnects when the server closes the connection
// or does not answer. The server then redelivers the unacknowledged messages, and the
// client reports its old copies as lost; see [consumer.Delivery].
package rabbitmq
