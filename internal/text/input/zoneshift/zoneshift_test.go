package zoneshift

import (
	"testing"
	"time"
)

func TestOf(t *testing.T) {
	const h = time.Hour
	for name, c := range map[string]struct {
		delays []time.Duration
		want   time.Duration
	}{
		"no rows":            {},
		"one is due at once": {[]time.Duration{2 * h, time.Second}, 0},
		"a short delay":      {[]time.Duration{h / 2}, 0},
		"an odd delay":       {[]time.Duration{2*h + 5*time.Minute}, 0},
		"a day":              {[]time.Duration{24 * h}, 0},
		"east":               {[]time.Duration{30 * h, 23*h/4 - time.Second, -1000 * h}, 23 * h / 4},
		"west":               {[]time.Duration{-5 * h, h}, -5 * h},
	} {
		if got := Of(c.delays); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
