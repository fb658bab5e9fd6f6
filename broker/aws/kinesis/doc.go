// Package kinesis publishes events to Amazon Kinesis Data Streams.
//
// An event counts as accepted when the response gives its record a sequence number. HTTP
// status 200 is not enough, because each record can fail separately.
//
// The partition key is the event's key, so a key's events go to one shard. Kinesis does not
// remove duplicates. A record has no headers, so its data is a JSON envelope, which [Read]
// decodes.
//
// Publish sends batches of up to 500 events concurrently. No batch has two events of one key,
// and the next event of a key is sent after the previous one was accepted. Each stream is a
// separate failure domain; see [Broker.Destination].
package kinesis
