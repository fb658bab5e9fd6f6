// Package compare measures Postrider beside a hand-written polling loop and Debezium. It
// holds tests only, and needs Linux. "make compare" installs Debezium and runs TestCompare,
// which prints Markdown tables; "go test" checks the harness and skips the measurement. The
// results are also saved in bin/compare, and package report puts them into the manual.
//
// # Servers
//
// PostgreSQL, MySQL, MongoDB, NATS and Kafka are private servers of internal/test/testenv. The databases
// run with fsync, so POSTRIDER_TEST_TMPDIR should be on a real disk. The servers, the relay and
// the writers share the machine, so only figures of the same run are comparable.
//
// Autovacuum is off outside the phases "sustained" and "highest". That favors Postrider and the
// loop, which delete rows. Every contestant runs with wal_level = logical, which only Debezium
// needs. That adds the row's key to the log record of each DELETE.
//
// # Contestants
//
// Each contestant has its own outbox table, and each relay is a process of its own:
//
//   - Postrider has its default settings and two relays, as the Helm chart has. Their CPU and their
//     memory are added up. One further entry has no triggers, and one on each database retention: 0s.
//   - The loop (./loop) selects 1,000 rows, publishes them to JetStream, deletes them, and
//     sleeps for 100 ms unless the batch was full.
//   - Debezium reads the log and applies its outbox event router. Its embedded engine publishes
//     to JetStream (testdata/Engine.java), and Kafka Connect to Kafka. It deletes no rows,
//     so a further entry on each database has a clean-up job.
//
// Events have 300 bytes. In the steady load of the two "8k" contestants, they are orders of 8 kB.
//
// The two "expanded" contestants drain Debezium's table to Kafka with table.expand.json.payload.
// Postrider runs the configuration that it has imported from the same connector. TestSwitch, which
// "make test-debezium" runs, moves from one to the other and back while an application writes.
//
// Postrider, the loop and the embedded engine also run from MySQL to JetStream, without the saturation
// phase. There Postrider has read: tail, so both follow the binary log. A further entry has the
// default mode.
//
// All three run from a replica set of MongoDB with one member, also without that phase. Every write
// has write concern majority. The loop finds 1,000 documents by _id and deletes them with one
// deleteMany. That order is right only if one process makes the ids, as it does here.
//
// # A run
//
// A run is one contestant in one round, with a new database and a new stream or topic. The
// order of the contestants is reversed from round to round. A run has up to five phases, of
// which -phases chooses:
//
//   - Drain: the relays start on a backlog. The rate is taken between the broker's times of
//     the first and the last message, so the start of a process does not count. Debezium
//     drains a second backlog after its JVM has compiled the code, and that one counts. It gets the
//     first one even without this phase.
//   - A drain with clean-up is the same phase, but lasts until the table is empty too. Debezium's job
//     starts with the first message, and deletes 1,000 rows at a time by the primary key. That is in
//     its favor: it needs no index on a time, and the connector skips deletions.
//   - Steady load: business transactions arrive at random, by default 500 a second and
//     200 on MongoDB. Each updates an account, inserts an order and writes an event. The latency
//     lasts from sending COMMIT until a consumer has the event. If the writers alone fill the
//     machine, lower -rate, or the latency is only the wait for a core.
//   - Sustained load, in the first round: the same with autovacuum on, in up to three parts of which
//     the last third is measured. In the second, only on PostgreSQL, Postrider's relays share the
//     lanes. The third keeps a snapshot open, except on MongoDB, which ends it after a minute.
//     "postrider size" gets the mean fetch time of the part that it estimates.
//   - Saturation: 16 writers commit as fast as they can, first with events and the relay, then
//     with neither. The difference in the log's growth is the cost of an event.
//   - Highest rate, in the first round: 16 writers commit business transactions for a minute, and then
//     4 writers commit 100 events at a time for another. They pause while more events wait than
//     the broker has got in the last half second, so no search for the rate is needed. Autovacuum
//     is on, and Debezium's job runs twice a second. A rate counts only if the last event arrives within
//     a second, and otherwise the writers go on. No event of Postrider's history expires in that time.
//
// The two "standby" contestants have only the phase "life". Beside a streaming standby, a backlog is
// delivered, removed from the history or by Debezium's job, and vacuumed, with checkpoints in between.
// The figure is all WAL of that time. It includes a few megabytes for the accounts and the catalogs, so
// it needs a large backlog.
//
// The "far" contestants have only the phase "distance". It is a drain of 10 or of 10,000 keys, in which
// proxies on the same machine add a round trip of 2 ms to the database and of 20 ms to the broker. They
// do not limit the bandwidth. The stream allows atomic batches. Debezium's engine sends a key's events to
// JetStream without waiting, so unlike Postrider it would reorder them if one were refused.
//
// Postrider's relays are restarted before each phase after the drain, because they would share the
// lanes for a minute after its backlog. They also share them for a few seconds after their start, while
// the second one is on trial, so the warm-up lasts until that is over. The tables say how many owned
// lanes in the steady load.
//
// Then the whole stream or topic is read. A run fails if an event is missing, or if the events of
// an account are out of order.
package compare
