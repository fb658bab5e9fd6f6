// Package compare measures Postrider beside a hand-written polling loop and Debezium. It
// holds tests only, and needs Linux. "make compare" installs Debezium and runs TestCompare,
// which prints Markdown tables; "go test" checks the harness and skips the measurement. The
// results are saved in bin/compare after each run, and package report puts them into the manual.
// The same command resumes an interrupted comparison, as long as the binary and the sizes are the same.
//
// # Servers
//
// PostgreSQL, MySQL, MongoDB, NATS and Kafka are private servers of internal/test/testenv, and one database
// server runs at a time. The databases sync each commit, so POSTRIDER_TEST_TMPDIR should be on a real disk.
// MySQL has its default of O_DIRECT, and MongoDB is a replica set with one member and write concern majority.
// The servers, the relays and the writers share the machine, so only figures of one comparison are comparable.
// Debezium's JVM takes more from the server than the other relays do, so its rates understate its lead in
// cost, and the server's CPU time is the better measure of that.
//
// PostgreSQL has autovacuum on. Every contestant runs with wal_level = logical, which only Debezium
// needs. That adds the row's key to the log record of each DELETE.
//
// # Contestants
//
// Each contestant has its own outbox table, and each relay is a process of its own. Events have 300 bytes,
// which no table parses.
//
//   - Postrider has two relays, as the Helm chart has. Their CPU and their memory are added up. They have
//     the default settings, except that the history expires after a second. A further entry on each
//     database has retention: 0s, and one on MySQL has read: tail.
//   - The loop (./loop) selects 1,000 rows, publishes them to JetStream, deletes them, and sleeps for
//     100 ms unless the batch was full. On MongoDB, its order by _id is right only if one process makes
//     the ids, as it does here.
//   - Debezium reads the log and applies its outbox event router. Its embedded engine publishes
//     to JetStream (testdata/Engine.java), and Kafka Connect to Kafka. Each of its runs begins with a
//     backlog that does not count, so that the JVM has compiled the code. It deletes no rows, so a job
//     empties the table twice a second, in one pass. That is in Debezium's favor: the job needs no index
//     on a time, and the connector skips deletions.
//
// TestSwitch, which "make test-debezium" runs, moves from Debezium to Postrider and back while an
// application writes.
//
// # A run
//
// A run is one contestant in one phase and one round, with a new database and a new stream or topic. The
// contestants take turns, and another one goes first in each round. At the end, the whole stream or topic is
// read. A run fails if an event is missing, or if the events of an account are out of order.
//
// Every load begins and ends with empty tables. After the last delivery, the run waits until the rows and
// Postrider's history are gone, vacuums PostgreSQL's outbox, and waits until the server is quiet, which
// includes MySQL's purge. The server's CPU time and the WAL count up to then. A rate is charged for that rest
// too: the server's CPU time for it, divided by the cores, is added to the duration. Postrider
// removes expired events only every ten seconds, and the idle server's CPU time until then counts against it.
//
// A business transaction updates an account, inserts an order and writes an event. -phases chooses among these:
//
//   - drain: the relays start on a backlog. The time runs from the broker's time of the first message, so
//     the start of a process does not count, until the broker has the last one and the outbox is empty.
//     Debezium's job starts with the first message. Debezium is suspended while the backlog is written, and
//     the server meanwhile fills the connection's buffers, which gives it a small head start.
//   - steady: business transactions arrive at random. The latency lasts from sending COMMIT until a consumer
//     has the event. A stall of the server holds most transactions up before their COMMIT, so a further p99
//     counts from the planned arrival of the request. Postrider's relays share the lanes for a few seconds
//     after their start, while the second one is on trial, so the warm-up lasts until that is over. If the
//     writers alone fill the machine, lower -rate, or the latency is only the wait for a core.
//   - highest: 16 writers commit business transactions, and then 4 writers commit 100 events at a time and
//     nothing else. They pause while more events wait than the broker has got in the last half second, so no
//     search for the rate is needed. A rate counts only if the last event arrives within a second, and
//     otherwise the writers go on.
//   - snapshot: the steady load, while a reading transaction stays open from its start.
//   - standby: beside a streaming standby, a backlog is delivered, removed from the history or by Debezium's
//     job, and vacuumed, with checkpoints in between. The figure is all WAL of that time. It includes a
//     megabyte or two for the accounts and the catalogs, so it needs a large backlog.
//   - distance: a drain in which proxies on the same machine add a round trip of 2 ms to the database and of
//     20 ms to the broker. They do not limit the bandwidth. The stream allows atomic batches. Debezium's engine
//     sends a key's events to JetStream without waiting, so unlike Postrider it would reorder them if one
//     were refused.
package compare
