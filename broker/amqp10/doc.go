// Package amqp10 publishes events over AMQP 1.0 to Azure Service Bus, ActiveMQ Artemis and
// RabbitMQ 4. Package rabbitmq is for AMQP 0-9-1.
//
// An event counts as accepted when the server has settled its durable message with the
// outcome accepted. Every other outcome is a failure, including released, with which RabbitMQ
// answers a message that reached no queue. A topic on Service Bus or Artemis accepts a message
// that no subscription matches, and the protocol does not show that.
//
// # Messages
//
// Messages follow the binary mode of the AMQP binding of CloudEvents. The group id, which
// Service Bus calls the session id, is the event's key. The message id is the deduplication id.
//
// # How Publish works
//
//	Publish ──► heads of all keys ──► link ──► queue or topic
//	               ▲                               │ outcome
//	               └──── next event of the key ◄───┘
//
// The first event of each key is sent at once. The next event of that key follows its outcome.
// After any failure, the later events of that key are not sent and report relay.ErrHeld. At
// most one event of a key is in flight, so a late message cannot reorder its key.
//
// # Links
//
// Calls share one connection, but each has its own links, so a destination that gives no
// credit delays no other. A link is used again only if all its messages got an outcome.
// Otherwise its session is ended, and if the server does not answer that, the connection is
// replaced.
//
// A server can end a whole link because of one bad message. The call then resends the
// unacknowledged events one at a time to find that message, so those that the server had
// already stored arrive twice.
package amqp10
