package heartbeat

import (
	"testing"
	"time"
)

func TestDecode(t *testing.T) {
	const now = 1_800_000_000_000
	for name, c := range map[string]struct {
		beat int64
		want Reading
	}{
		"not renewed yet":        {0, Reading{Silent: time.Minute}},
		"renewed":                {(now - 1500) * 2, Reading{Silent: 1500 * time.Millisecond}},
		"renewed and attending":  {(now-1500)*2 + 1, Reading{Silent: 1500 * time.Millisecond, Attends: true}},
		"the clock stepped back": {(now+3_600_000)*2 + 1, Reading{Attends: true}},
	} {
		if got := Decode(c.beat, now-60_000, now); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
