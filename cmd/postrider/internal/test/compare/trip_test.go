//go:build linux

package compare

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"
)

// A trip is the way of one event from the arrival of its request to the consumer.
type trip struct{ arrived, committing, committed, received time.Time }

// sinceArrival includes the wait for a connection. In a stall, most transactions wait there and not in COMMIT.
func (t trip) sinceArrival() time.Duration { return t.received.Sub(t.arrived) }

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
	longest := slices.MaxFunc(all, func(a, b trip) int { return cmp.Compare(a.inCommit(), b.inCommit()) })
	return fmt.Sprintf("took %.1f ms in COMMIT and %.1f ms after it, and began in %d different seconds; the longest COMMIT took %.0f ms",
		inCommit/count, after/count, len(seconds), milliseconds(longest.inCommit()))
}

func TestTrips_TellTheCommitFromTheRest(t *testing.T) {
	t.Parallel()
	var all trips
	for i := range time.Duration(200) { // the slowest trips have the quickest commits
		at := time.Unix(100, 0)
		all = append(all, trip{at, at, at.Add((200 - i) * time.Millisecond), at.Add((1000 + i) * time.Millisecond)})
	}
	if p50, p99, commit := all.percentile(50, trip.whole), all.percentile(99, trip.whole), all.percentile(99, trip.inCommit); p50 != 1100 || p99 != 1198 || commit != 199 {
		t.Errorf("p50 %v, p99 %v, p99 of COMMIT %v", p50, p99, commit)
	}
	if got, want := all.describeSlowest(), "took 1.5 ms in COMMIT and 1197.0 ms after it, and began in 1 different seconds; the longest COMMIT took 200 ms"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
