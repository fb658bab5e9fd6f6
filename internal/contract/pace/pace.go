// Package pace says how often a relay reads its outbox while there is no backlog. The engine
// follows these rules, and "postrider size" predicts with them.
package pace

import "time"

const (
	// BusyRows is the number of rows a second from which a relay lets rows gather.
	BusyRows = 50
	// QuietTime without a row ends that.
	QuietTime = 100 * time.Millisecond
	// FullRows is the number of rows a second from which they gather for the whole linger time.
	FullRows = 2000
	// Linger is the default linger time.
	Linger = 25 * time.Millisecond
)

// Gather is the time between the reads of a relay whose outbox gets so many rows a second.
//
// A read costs the database as much as dozens of rows do, so a busy relay lets rows gather.
// The time is a fifth of linger up to 400 rows a second, and grows with the rate to all of it.
func Gather(linger time.Duration, rows int) time.Duration {
	if rows < BusyRows {
		return 0
	}
	return linger / FullRows * time.Duration(min(max(rows, FullRows/5), FullRows))
}

// Budget is the time between the fetches of each relay that keeps all of them to an eighth of
// the time of one connection.
func Budget(fetch time.Duration, relays int) time.Duration { return 8 * fetch * time.Duration(relays) }
