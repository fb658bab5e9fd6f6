package daemon

import "testing"

func TestGCPercent_IsRaisedOnlyForASmallHeap(t *testing.T) {
	for aliveMiB, want := range map[uint64]int{0: 300, 4: 300, 8: 200, 16: 100, 1000: 100} {
		if got := gcPercent(aliveMiB << 20); got != want {
			t.Errorf("%d MiB alive: %d %%, want %d", aliveMiB, got, want)
		}
	}
}
