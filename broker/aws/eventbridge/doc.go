// Package eventbridge publishes events to Amazon EventBridge event buses.
//
// An event counts as accepted when the response gives its entry an id. HTTP status 200 is not
// enough, because each entry can fail separately. EventBridge also gives ids to events for a
// bus that does not exist, and discards them, so the broker first checks that the bus exists.
// A bus discards the events that no rule matches.
//
// EventBridge keeps no order and does not remove duplicates. An entry has no headers, so its
// detail is a JSON envelope, which [Read] decodes.
//
// Publish sends batches of up to ten events concurrently, and no batch has two events of one
// key. Each bus is a separate failure domain; see [Broker.Destination].
package eventbridge
