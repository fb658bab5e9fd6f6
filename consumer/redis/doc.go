// Package redis receives events from a Redis stream through a consumer group. It needs
// Redis 7 or Valkey.
//
// # Order
//
// Each read is one script. It returns the group's pending entries that this client does not
// hold, and new entries only if there are no such entries. So a client never gets an entry
// before it has every earlier unacknowledged entry, whether a process was killed, a reply
// was lost or a message was handed back.
//
// # Several processes
//
// One process reads while the others stand by. Its lease is a member of the group without
// entries, whose idle time the server measures. The lease only saves work: two processes
// that hold the same entries both apply them in order, and the inbox drops the repeats.
//
// # Lost entries
//
// Redis trims a stream without regard to its groups. If unacknowledged entries were trimmed,
// Receive fails until an operator runs the command in its error. If the group disappears, the
// client creates it again, and logs that events may be lost.
package redis
