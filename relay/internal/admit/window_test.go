package admit

import (
	"testing"
	"time"
)

func TestWindow_FollowsTheResults(t *testing.T) {
	t.Parallel()
	for results, want := range map[string]int{"": 1, "+++": 4, "++++++++++": 8, "++++-": 3, "+--": 1, "+++++++-++-++": 8} {
		var w Window
		w.Start(time.Now())
		for _, r := range results {
			if r == '+' {
				w.Answered(time.Millisecond, 8)
			} else {
				w.Failed()
			}
		}
		if !w.NextStart(want-1, false).IsZero() || w.NextStart(want, false).IsZero() {
			t.Errorf("%q: the size is %d, want %d", results, w.extra+1, want)
		}
	}
}

func TestWindow_ASlowRequestIsOvertaken(t *testing.T) {
	t.Parallel()
	var w Window
	now := time.Now()
	w.Start(now)
	before := w.NextStart(1, true).Sub(now)
	w.Answered(10*time.Millisecond, 8)
	w.Answered(time.Minute, 8)
	if after := w.NextStart(1, true).Sub(now); before != overtakeSilent || after != overtakeAfter {
		t.Errorf("the wait is %v before the first answer, and then %v", before, after)
	}
}

func TestRetryPace_RetriesGetMoreWhileTheyPass(t *testing.T) {
	t.Parallel()
	var p RetryPace
	for _, step := range []struct {
		accepted bool
		limit    int
	}{{false, 4}, {true, 28}, {false, 4}} {
		for range 100 {
			p.LearnOne(p.Limit(32, 0, true), step.accepted, time.Millisecond)
		}
		if got := p.Limit(32, 0, true); got != step.limit || p.KeepsFailing() == step.accepted {
			t.Errorf("%+v: the limit is %d, and KeepsFailing is %v", step, got, p.KeepsFailing())
		}
	}
}
