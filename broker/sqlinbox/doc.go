// Package sqlinbox delivers events directly into another database, without a message
// broker. A typical use is to send events from one shard to another.
//
// An event counts as accepted when a transaction in the destination has committed both its
// inbox row (consumer, identity) and its effect. A resent or replayed event has the same
// identity, so it finds its row and is accepted without being applied again.
//
// # What applies an event
//
// The inbox row holds no payload. [Config].Apply names the application's object in the
// destination database that applies the event:
//
//   - PostgreSQL: a function
//     (topic text, key text, type text, payload bytea, headers jsonb, identity text).
//   - MySQL and MariaDB: a stored function with the same six parameters.
//   - SQLite: a table or a view with the columns (topic, key, type, payload, headers,
//     identity). The event is inserted into it, and a trigger applies the event.
//
// docs/brokers/sqlinbox.md has examples with accounts on several shards.
//
// # One transaction per event
//
// In PostgreSQL, one statement inserts the inbox row and calls the function if the row is
// new. So no transaction holds locks on the application's rows while it waits for the
// relay or the network. Any error, including that of a deferred constraint, belongs to
// exactly one event. Several connections work concurrently, and the events of one key are
// applied one at a time.
//
// The statement is prepared unless a pooler is in between. Without a pooler, a distant server
// also gets the transactions of several keys in one round trip. An event that waits behind a
// slow one is soon sent on another connection, and the server skips its first copy.
//
// In MySQL, one request holds everything from START TRANSACTION to COMMIT. Only a failed
// transaction waits for the relay, which rolls it back.
//
// # Why a late statement cannot reorder a key
//
// The next event of a key is sent after the commit of the previous one was confirmed. An
// abandoned statement may still commit later. The relay resends that event before its
// successors, and the inbox applies only one of the two copies.
//
// # Switchovers
//
// The URL can move to another server while the old one still accepts events. The relay therefore
// records which server it sends to, and a transaction changes nothing on any other. When the relay
// meets another server, it first sends the unconfirmed events again from the outbox's history:
// see [relay.Locator]. The broker itself keeps no event.
//
// The whole destination database is one failure domain.
package sqlinbox
