//go:build linux

package compare

import (
	"cmp"
	"fmt"
	"time"
)

// A trip is the way of one event from its COMMIT to the consumer.
type trip struct{ committing, committed, received time.Time }

func (t trip) milliseconds() float64 { return 1000 * t.received.Sub(t.committing).Seconds() }

func byLatency(a, b trip) int { return cmp.Compare(a.milliseconds(), b.milliseconds()) }

// describeTrips tells a slow server from a slow relay, and one stall from many.
func describeTrips(trips []trip) string {
	var inCommit, after time.Duration
	seconds := map[int64]bool{}
	for _, t := range trips {
		inCommit += t.committed.Sub(t.committing)
		after += t.received.Sub(t.committed)
		seconds[t.committing.Unix()] = true
	}
	mean := func(sum time.Duration) float64 { return 1000 * sum.Seconds() / float64(len(trips)) }
	return fmt.Sprintf("took %.1f ms in COMMIT and %.1f ms after it, and began in %d different seconds", mean(inCommit), mean(after), len(seconds))
}
