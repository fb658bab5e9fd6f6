package daemon

import "testing"

func TestGCPercent_IsRaisedOnlyForASmallHeap(t *testing.T) {
	for aliveMiB, want := range map[uint64]int{0: 300, 4: 300, 8: 200, 16: 100, 1000: 100} {
		if got := daemonPace.gcPercent(aliveMiB << 20); got != want {
			t.Errorf("%d MiB alive: %d %%, want %d", aliveMiB, got, want)
		}
	}
}

func TestGCPercent_FallsBelowTheDefaultIfThePaceSaysSo(t *testing.T) {
	pace := Pace{Percent: 50, LeastGarbage: 32 << 20}
	for aliveMiB, want := range map[uint64]int{16: 200, 40: 80, 64: 50, 1000: 50} {
		if got := pace.gcPercent(aliveMiB << 20); got != want {
			t.Errorf("%d MiB alive: %d %%, want %d", aliveMiB, got, want)
		}
	}
}
