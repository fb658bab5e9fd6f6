package lanes

import (
	"testing"
	"time"
)

// load feeds a Demand at each renewal.
type load struct {
	Demand
	now          time.Time
	prompt, late uint64
}

// until delivers at these rates while the answer is not want, and returns how long that took.
func (l *load) until(want bool, prompt, late uint64, limit time.Duration) (took time.Duration) {
	for ; took < limit && l.OneIsEnough(l.prompt, l.late, l.now) != want; took += 2 * time.Second {
		l.now, l.prompt, l.late = l.now.Add(2*time.Second), l.prompt+2*prompt, l.late+2*late
	}
	return took
}

func TestDemand_OnlyABacklogThatIsDeliveredNeedsHelp(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		prompt, late uint64
		within       time.Duration
	}{
		"idle, or an outage":          {0, 0, time.Hour},
		"a high rate without delay":   {50000, 0, time.Hour},
		"a few retries":               {0, 1, time.Hour},
		"many retries among the rest": {1000, 400, time.Hour},
		"a backlog":                   {10, 1000, 4 * time.Second},
	} {
		l := load{now: time.Unix(1e9, 0)}
		if took := l.until(false, c.prompt, c.late, time.Hour); took != c.within {
			t.Errorf("%s: one relay was enough for %v, want %v", name, took, c.within)
		}
	}
}

func TestDemand_HelpLastsLongerIfTheBacklogReturns(t *testing.T) {
	t.Parallel()
	l := load{now: time.Unix(1e9, 0)}
	helped := func() time.Duration {
		l.until(false, 0, 1000, time.Minute)
		return l.until(true, 1000, 0, 24*time.Hour)
	}
	for _, minutes := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
		if got := helped(); got != minutes*time.Minute {
			t.Fatalf("help for %v, want %d minutes", got, minutes)
		}
	}
	if l.until(false, 1000, 0, 2*time.Hour); helped() != time.Minute {
		t.Error("a long calm did not shorten the help")
	}
}

func TestDemand_OldEventsThatComeWithLanesAreNoBacklog(t *testing.T) {
	t.Parallel()
	d, start := Demand{AnyRate: true}, time.Unix(0, 0)
	for second := range uint64(10) {
		now := start.Add(time.Duration(second) * time.Second)
		if second == 0 || second == 2 || second == 4 {
			d.Gained(now)
		}
		if enough := d.OneIsEnough(0, second, now); enough != (second < 7) {
			t.Errorf("after %d s: one is enough: %t", second, enough)
		}
	}
}
