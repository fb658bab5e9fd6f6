// Package zoneshift recognizes due times that are written in another time zone than they are read in.
package zoneshift

import "time"

const (
	step      = 15 * time.Minute // all offsets are multiples of it
	least     = time.Hour        // no zone but UTC has a smaller offset
	greatest  = 14 * time.Hour
	tolerance = 30 * time.Second // between the application's clock and the database's
)

// Of takes the delays from the creation of some rows to their due times. Most tables have events
// that are due at once, so the shortest delay should be none. If it is the offset of a time zone
// instead, Of returns that offset, and otherwise 0.
func Of(delays []time.Duration) time.Duration {
	shortest := 2 * greatest
	for _, delay := range delays {
		if delay >= -greatest { // an earlier time is a placeholder
			shortest = min(shortest, delay)
		}
	}
	offset := shortest.Round(step)
	if offset.Abs() < least || offset > greatest || (shortest-offset).Abs() > tolerance {
		return 0
	}
	return offset
}
