package relay

import (
	"strconv"
	"strings"
)

// slowStart owns the limit on batches after a crash, because a row can kill the process that
// sends it.
//
// After a takeover from a relay that did not release its lanes, batches hold 1, 2, 4 …
// events, and each waits until the one before is settled. Before a batch of one event, a
// crash marker is committed in the row's last_error. The outcome removes the marker. An event
// whose marker counts three crashes is blocked as a suspect. It never becomes a dead letter
// and its attempts do not change, because no broker refused it.
type slowStart struct{ size int } // 0 while it is off

const (
	suspectAfter = 3
	markerPrefix = "sent alone after a crash, time "
)

func (s *slowStart) begin()       { s.size = 1 }
func (s *slowStart) active() bool { return s.size > 0 }
func (s *slowStart) alone() bool  { return s.size == 1 }

func (s *slowStart) limit(events int) int {
	if s.active() {
		return min(s.size, events)
	}
	return events
}

// settled is told that some delivered rows have committed. full is the size that ends the slow start.
func (s *slowStart) settled(rows, full int) {
	if rows == 0 {
		return
	}
	if s.size *= 2; s.size >= full {
		s.size = 0
	}
}

func crashMarker(crashes int) string { return markerPrefix + strconv.Itoa(crashes) }

// crashesAlone reads the crash marker in a row's last error.
func crashesAlone(lastError string) int {
	n, ok := strings.CutPrefix(lastError, markerPrefix)
	if !ok {
		return 0
	}
	crashes, _ := strconv.Atoi(n)
	return crashes
}
