// Package mysql is the relay's store for MySQL 8.0.16 and later and MariaDB 10.6 and
// later. It reads the outbox, moves delivered events into the history, keeps the relays'
// leases and runs background maintenance.
//
// # How it talks to the server
//
// Each method is one short transaction. It is nearly always sent as one multi-statement
// request, from START TRANSACTION to COMMIT. No method leaves an open transaction behind,
// even after an error or an empty result. A session that kept its first snapshot would
// never see a new event.
//
// Writes run at READ COMMITTED, where InnoDB locks rows but not the gaps between them.
// They lock rows by primary key, in ascending order or without waiting. So writers neither
// wait for the relay nor deadlock with it. Reads run in a consistent snapshot, because at
// READ COMMITTED each statement would see a different state.
//
// The usual fetch is the exception: a single SELECT, which is prepared where the server or its proxy
// allows that (fetch_single.go). All other values are written into the SQL text as numbers and
// hexadecimal literals, which no server or session setting can reinterpret. The differences between
// MySQL and MariaDB are in open.go.
//
// # Floors
//
// A floor needs the proof that no transaction can still commit a row up to some id. The lists
// of open transactions need server-wide privileges, so the store takes three steps that need
// only SELECT on the outbox:
//
//  1. It reads the table's AUTO_INCREMENT counter. Later statements draw higher ids. The counter
//     must have moved since the store first saw it, or a restore may still be loading rows.
//  2. It sees in SHOW OPEN TABLES a moment at which only fetches use the table. A statement has
//     the table open from before it draws an id until it has inserted the row, and its unused
//     ids are discarded. So each id below the counter now has its row, or never will.
//  3. It lists the committed ids, and then the ids at READ UNCOMMITTED. The first id that is only
//     in the second list may belong to an open transaction, and the horizon stays below it.
//
// If step 2 finds no such moment, the horizon stays where it is. Step 3 cannot see a row that its
// own open transaction has deleted. If ROLLBACK TO SAVEPOINT brings that row back, it is like one
// with an explicit id.
//
// An import, a restore, a TRUNCATE or replication can put rows below a floor, so order does not rest
// on this proof. Each read with floors looks up, in its own snapshot, the first ready row of every
// key that it returns. If one lies below its floor, the proof is revoked and the read is repeated
// without floors. Other hidden rows are found by Floors, which makes the check of the package horizon
// and regularly starts from scratch. Without the index outbox_key there are no floors.
//
// # Limits
//
// Neither server can notify a client of a new row. For a minute after an event, any commit on a
// server with GTIDs wakes the relay (wake.go). Otherwise it polls, unless it tails the binary log
// (tail.go).
//
// Tailing is not the default. It needs a privilege that reveals every table, and a large
// write to any table delays the wake-up.
//
// Without floors, one relay's backlog of 200,000 events adds tens of milliseconds to the other
// relays' fetches.
package mysql
