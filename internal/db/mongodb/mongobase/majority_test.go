package mongobase

import (
	"testing"
	"time"
)

func TestLacksMajority(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		own, majority time.Duration // ago
		want          bool
	}{
		"an idle set":           {9 * time.Second, 9 * time.Second, false},
		"a write after a pause": {0, 11 * time.Second, false},
		"one write waits":       {7 * time.Second, 8 * time.Second, true},
		"the writes go on":      {0, time.Minute, true},
	} {
		if got := (lastWrite{now.Add(-c.own), now.Add(-c.majority)}).lacksMajority(now); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
