//go:build linux

package compare

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// A trip is the way of one event from its COMMIT to the consumer.
type trip struct{ committing, committed, received time.Time }

func (t trip) whole() time.Duration    { return t.received.Sub(t.committing) }
func (t trip) inCommit() time.Duration { return t.committed.Sub(t.committing) }

type trips []trip

// percentile returns milliseconds.
func (all trips) percentile(percent int, length func(trip) time.Duration) float64 {
	lengths := make([]float64, len(all))
	for i, t := range all {
		lengths[i] = milliseconds(length(t))
	}
	slices.Sort(lengths)
	return lengths[len(lengths)*percent/100]
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// describeSlowest tells a slow server from a slow relay, and one stall from many.
func (all trips) describeSlowest() string {
	p99 := all.percentile(99, trip.whole)
	var inCommit, after, count float64
	seconds := map[int64]bool{}
	for _, t := range all {
		if milliseconds(t.whole()) < p99 {
			continue
		}
		count++
		inCommit += milliseconds(t.inCommit())
		after += milliseconds(t.whole() - t.inCommit())
		seconds[t.committing.Unix()] = true
	}
	return fmt.Sprintf("took %.1f ms in COMMIT and %.1f ms after it, and began in %d different seconds", inCommit/count, after/count, len(seconds))
}

func TestTrips_TellTheCommitFromTheRest(t *testing.T) {
	t.Parallel()
	var all trips
	for i := range time.Duration(200) { // the slowest trips have the quickest commits
		at := time.Unix(100, 0)
		all = append(all, trip{at, at.Add((200 - i) * time.Millisecond), at.Add((1000 + i) * time.Millisecond)})
	}
	if p50, p99, commit := all.percentile(50, trip.whole), all.percentile(99, trip.whole), all.percentile(99, trip.inCommit); p50 != 1100 || p99 != 1198 || commit != 199 {
		t.Errorf("p50 %v, p99 %v, p99 of COMMIT %v", p50, p99, commit)
	}
	if got, want := all.describeSlowest(), "took 1.5 ms in COMMIT and 1197.0 ms after it, and began in 1 different seconds"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
