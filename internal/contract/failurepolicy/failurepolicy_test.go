package failurepolicy

import (
	"testing"
	"time"
)

func TestDecide(t *testing.T) {
	for _, c := range []struct {
		wiring   Wiring
		settings Settings
		crashes  int
		want     string
	}{
		{Handler, Settings{}, 10, "a dead letter after about 24 hours (110 attempts)"},
		{Handler, Settings{MaxAttempts: new(110)}, 110, "a dead letter after about 24 hours (110 attempts)"},
		{Handler, Settings{MaxAttempts: new(200)}, 200, "a dead letter after about 45 hours (200 attempts)"},
		{Handler, Settings{MaxAttempts: new(10)}, 10, "a dead letter after about 9 minutes (10 attempts)"},
		{Handler, Settings{MaxAttempts: new(100_000)}, 100_000, "a dead letter after about 984 days (100000 attempts)"},
		{Handler, Settings{MaxAttempts: Attempts(-1)}, 0, "retried without limit"},
		{Handler, Settings{Waits: Waits{Longest: time.Hour}}, 10, "a dead letter after about 4 days (110 attempts)"},
		{Handler, Settings{MaxAttempts: new(1), OnFailure: Block}, 1, "blocked after its first attempt"},
		{Subscription, Settings{}, 0, "a dead letter after about 4 minutes (10 attempts)"},
		{Route, Settings{ExpireAfter: 6 * time.Hour}, 0, "a dead letter after about 6 hours (expire_after)"},
		{Route, Settings{}, 0, "retried without limit"},
		{Route, Settings{MaxAttempts: new(3)}, 3, "blocked after about 3 seconds (3 attempts), or a dead letter if it has no key or its receiver is a customer"},
	} {
		if p := Decide(c.wiring, c.settings); p.String() != c.want || p.MaxCrashes != c.crashes {
			t.Errorf("%q with %d crashes, want %q with %d", p, p.MaxCrashes, c.want, c.crashes)
		}
	}
}
