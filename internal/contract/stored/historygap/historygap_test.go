package historygap

import (
	"testing"
	"time"
)

func TestSlot_IsReusedOnlyAfterTheRetention(t *testing.T) {
	for _, retention := range []time.Duration{time.Second, 100 * time.Second, 24 * time.Hour, 400 * 24 * time.Hour} {
		lastUse, previous := map[int64]time.Time{}, int64(PruneSlot)
		now := time.Date(2026, 1, 31, 0, 0, 0, 0, time.UTC)
		for range 10 * relaySlots * 100 {
			now = now.Add(retention / 100)
			slot := Slot(now, retention)
			if slot == PruneSlot || slot != previous && now.Sub(lastUse[slot]) <= retention {
				t.Fatalf("retention %v: slot %d at %v, and before at %v", retention, slot, now, lastUse[slot])
			}
			lastUse[slot], previous = now, slot
		}
		if len(lastUse) != relaySlots {
			t.Errorf("retention %v: %d slots", retention, len(lastUse))
		}
	}
}
