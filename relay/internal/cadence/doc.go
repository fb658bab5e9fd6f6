// Package cadence has the rules on when a relay reads its outbox. It reads no clock and asks no
// database: it is told what has happened, and answers with a time.
//
// A [Schedule] times the fetches. It follows the [Pacer], and keeps all fetches but those of a backlog
// to the read [Budget]. A notification or a row that falls due ends a wait. Every other part of the
// engine that needs a read names its [Cause], and one table decides what follows.
//
// Three other kinds of read have their own times: the log [Stream], the [KeyScan] and [Looks].
package cadence
