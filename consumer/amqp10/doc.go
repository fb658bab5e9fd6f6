// Package amqp10 receives events over AMQP 1.0 from Azure Service Bus, ActiveMQ Artemis and
// RabbitMQ 4, and acknowledges each message separately.
//
// # Order and several processes
//
// Each server gives the messages of a key to one client at a time in its own way:
//
//   - Service Bus locks a session, which is a key. The client holds several sessions, takes a
//     limited number of messages from each, and releases a session when all of those are
//     acknowledged. Processes share the sessions.
//   - An Artemis queue needs max-consumers set to 1. The client sets that if its login may, and
//     otherwise refuses the queue. The other processes stand by.
//   - A RabbitMQ queue needs a single active consumer. The other processes stand by.
//
// When a link ends, its unacknowledged messages return to their old positions together. A
// single released message would come again behind later ones, and could count as a failed
// delivery. So a message that the consumer hands back stays unacknowledged until [Client.Close].
//
// # Delivery limits
//
// A broken connection uses a delivery of each message in hand. The client lifts the limit on
// Artemis if its login may and no other queue shares the address. It refuses a RabbitMQ queue that
// has a limit. Elsewhere, it takes a message that has failed several times alone.
//
// # Locks
//
// Service Bus takes a session or a message back when its lock expires. The client renews the
// locks of all that it holds, including prefetched messages, which a [consumer.Extender] is
// never told about.
//
// # Connections
//
// Each client has its own connection. If that or one of its links fails, the client reports
// its messages as lost, and the next Receive connects again.
package amqp10
