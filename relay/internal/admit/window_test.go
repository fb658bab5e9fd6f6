package admit

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

func TestWindow_FollowsTheResults(t *testing.T) {
	t.Parallel()
	for results, want := range map[string]int{"": 1, "+++": 4, "++++++++++": 8, "++++-": 4, "+++++++-----": 4, "+--": 1, "+++++++-++-++": 8} {
		var w Window
		for _, r := range results {
			if w.Start(0, time.Now()); r == '+' {
				w.Answered(time.Millisecond, time.Hour, 8)
			} else {
				w.Failed()
			}
		}
		if !w.NextStart(want-1, false).IsZero() || w.NextStart(want, false).IsZero() {
			t.Errorf("%q: the size is %d, want %d", results, int(w.extra)+1, want)
		}
	}
}

func TestWindow_ASlowRequestIsOvertaken(t *testing.T) {
	t.Parallel()
	var w Window
	now := time.Now()
	w.Start(0, now)
	before := w.NextStart(1, true).Sub(now)
	w.Answered(10*time.Millisecond, time.Hour, 8)
	w.Answered(time.Minute, time.Hour, 8)
	if after := w.NextStart(1, true).Sub(now); before != overtakeSilent || after != overtakeAfter {
		t.Errorf("the wait is %v before the first answer, and then %v", before, after)
	}
}

// size returns how many requests may be in flight.
func (w *Window) size() (n int) {
	for w.NextStart(n, false).IsZero() {
		n++
	}
	return n
}

// play sends requests that pass (+) or fail (-), and returns the mean size of the window.
func (w *Window) play(results string) float64 {
	sum := 0
	for _, r := range results {
		if w.Start(0, time.Time{}); r == '+' {
			w.Answered(time.Millisecond, time.Hour, 32)
		} else {
			w.Failed()
		}
		sum += w.size()
	}
	return float64(sum) / float64(len(results))
}

func TestWindow_StaysOpenAmidChanceFailuresAndShrinksInAnOverload(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		var w Window
		r, results := rand.New(rand.NewPCG(seed, 2)), make([]byte, 1000)
		for i := range results {
			results[i] = "+-"[r.IntN(2)]
		}
		if mean := w.play(string(results)); mean < 6 {
			t.Errorf("seed %d: if half of all requests fail, the mean size is %.1f", seed, mean)
		}
		if w.play(strings.Repeat("-", 32)); w.size() != 1 {
			t.Errorf("seed %d: an overload leaves a size of %d", seed, w.size())
		}
	}
}

func TestWindow_FollowsAReceiverThatTakesFewAtOnce(t *testing.T) {
	t.Parallel()
	for takes := 1; takes <= 4; takes++ {
		var w Window
		for round := range 200 {
			size := w.size()
			if size > 2*takes+3 {
				t.Fatalf("round %d has %d requests for a receiver that takes %d", round, size, takes)
			}
			w.play(strings.Repeat("+", min(takes, size)) + strings.Repeat("-", max(size-takes, 0)))
		}
	}
}

func TestWindow_OpensForAReceiverThatIsAlwaysSlow(t *testing.T) {
	t.Parallel()
	for _, first := range []time.Duration{time.Millisecond, 12 * time.Second} {
		var w Window
		w.Answered(first, 15*time.Second, 32)
		for range 150 {
			w.Start(w.size()-1, time.Time{})
			w.Answered(12*time.Second, 15*time.Second, 32)
		}
		if w.size() != 32 {
			t.Errorf("after a first answer in %v, the size is %d", first, w.size())
		}
	}
}

func TestWindow_AnOvertakenRequestDoesNotCountUntilItEnds(t *testing.T) {
	t.Parallel()
	var w Window
	now := time.Now()
	w.Start(0, now)
	w.Start(1, now.Add(overtakeSilent))
	w.End(time.Millisecond)
	w.Failed()
	beside := w.size()
	if w.End(time.Minute); beside != 2 || w.size() != 1 {
		t.Errorf("the size is %d beside a slow request and %d after it, want 2 and 1", beside, w.size())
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
