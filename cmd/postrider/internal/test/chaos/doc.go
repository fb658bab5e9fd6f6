// Package chaos breaks a whole Postrider on purpose and counts what came out:
// the real binary, a PostgreSQL, MariaDB or MongoDB, a PgBouncer and a NATS JetStream of their own,
// several relay processes and writers that never stop. It holds tests only.
//
// # A round
//
// A stage starts the servers and the relays; writers change accounts and write
// events about them in the same transactions; a fault strikes, lasts, and heals;
// the writers stop; the outbox runs empty; the relays stop. Then the checker
// reads the whole stream and compares it with what the database says was
// committed:
//
//   - nothing lost, nothing invented: exactly the committed events are there;
//   - in order: the first deliveries of one topic and key follow the versions of
//     their account, which was locked when each event was written;
//   - no duplicate unless something broke;
//   - no dead letter, and no attempt counted: an outage is not an event's fault.
//
// What was committed is read from a table that the writers fill in the same
// transactions, so that a COMMIT whose answer was lost has an outcome too.
//
// # Adopted tables
//
// A status table, a table with text ids and a table that is never written each take the
// outbox's place in a round. The checker also compares every row with a copy that its writer
// made. The relays have SELECT only on the table that is never written. "go test" plays a short
// round for each table on PostgreSQL, and the soak plays longer ones on MariaDB and SQLite too.
//
// # Changes
//
// An administrator restores a backup, resets the ids, imports events, swaps the table for a
// copy, rotates the relays' login and promotes a standby. One round makes all of these changes
// in a random order, beside crashes of relays. The rounds of several faults draw them too.
// Events that a restore has undone may be missing from the stream; all others must be there.
//
// # Switchovers
//
// The relays' host name moves to a promoted standby or a clone, and the old server stays up and
// writable. An event that is written there afterwards must be reported, and delivered by "relay --once".
//
// # Failovers of MongoDB
//
// In the soak, the primary of three members steps down, is killed and is paused. It also accepts
// commits alone that the next primary lacks. Their events count as invented if they were published.
//
// # Branches
//
// One route sends each event to the stream and to a webhook. Each is taken down in turn while
// relays are killed, and the other must go on. The checker then reads both. In another round, a
// relay of the last release must send no copy that it finds.
//
// # Tailing
//
// Polling alone would pass the checker. So a round with read: tail also wants
// outbox_tailed_total to rise before its fault and after it. A fault of the
// replication connection alone excuses no duplicate.
//
// # Lengths
//
// "go test" plays one round for each fault; with POSTRIDER_SOAK=1 also more rounds
// of several faults at once (POSTRIDER_CHAOS_ROUNDS), on the versions of
// POSTRIDER_TEST_PG_VERSIONS. A failure prints its seed and the faults with
// their times; POSTRIDER_CHAOS_SEED draws the same faults again. The tests are
// about order and accounting: no bound is a bound on speed.
package chaos
