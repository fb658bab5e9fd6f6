package selfreport

import (
	"slices"
	"time"
)

// LostRelay is one that has not stopped cleanly. Its eviction deletes its lease row, so the relay that
// has evicted it reports it, and the others repeat that.
type LostRelay struct {
	Instance string `json:"instance"`
	Name     string `json:"name"`
	// Process is that of its [Announcement], by which it is recognized if it was only cut off or frozen.
	Process string `json:"process,omitempty"`
	// At is the time of its last renewal, by the database's clock.
	At time.Time `json:"lost_at"`
}

const (
	lostFor  = time.Hour
	mostLost = 8
)

// MergeLost returns the latest losses of the last hour, the latest first, without the processes that have come back.
func MergeLost(all []LostRelay, running []string, now time.Time) (merged []LostRelay) {
	latestFirst := slices.SortedStableFunc(slices.Values(all), func(a, b LostRelay) int { return b.At.Compare(a.At) })
	for _, lost := range latestFirst {
		listed := slices.ContainsFunc(merged, func(other LostRelay) bool { return other.Instance == lost.Instance })
		back := lost.Process != "" && slices.Contains(running, lost.Process)
		if !listed && !back && now.Sub(lost.At).Abs() < lostFor && len(merged) < mostLost {
			merged = append(merged, lost)
		}
	}
	return merged
}
