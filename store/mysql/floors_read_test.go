package mysql

import (
	"testing"
	"time"
)

func TestCheckCost_ExemptsTheTimeOfTheKeysUpToABound(t *testing.T) {
	const keys, network = 20, 30 * time.Millisecond
	var checks checkCost
	for _, c := range []struct {
		name       string
		each, want time.Duration
	}{
		{"the first check", 0, quickKeyCheck},
		{"keys with some delivered events", 4 * quickKeyCheck, 4 * quickKeyCheck},
		{"keys that recur often", 10 * slowKeyCheck, slowKeyCheck},
		{"the end of the snapshot", 0, quickKeyCheck},
	} {
		if got := checks.exempt(keys, network+keys*c.each); got != keys*c.want {
			t.Errorf("%s: %v are exempt, want %v", c.name, got, keys*c.want)
		}
	}
}
