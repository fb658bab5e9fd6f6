package admit

import (
	"testing"
	"time"
)

func TestSizer_BatchesStayLargeWhenTheLatencyOutgrowsTheirSpan(t *testing.T) {
	var s Sizer
	for _, latency := range []time.Duration{time.Millisecond, 1500 * time.Millisecond} {
		for range 20 {
			events := min(s.Events(), s.EventsPerKey(), 512)
			s.Learn(events, events, latency, 5*time.Second)
		}
		if s.Events() < 512 || s.EventsPerKey() < 512 {
			t.Errorf("at %v: %d events, %d of a key", latency, s.Events(), s.EventsPerKey())
		}
	}
}

func TestFlow_OneStallIsNotSlow(t *testing.T) {
	var f Flow
	now := time.Now()
	for i, step := range []struct {
		rows int
		took time.Duration
		slow bool
	}{{FastRate, time.Millisecond, false}, {1, time.Minute, false}, {1, time.Millisecond, false}, {1, Horizon, true}, {FastRate, time.Millisecond, false}} {
		f.Sent(step.rows, now)
		now = now.Add(step.took)
		f.Answered(now)
		if f.Slow() != step.slow {
			t.Errorf("step %d: slow %v", i, f.Slow())
		}
	}
}

func TestSizer_SlowTransactionsAreLargeUntilTheyFail(t *testing.T) {
	var s Sizer
	for _, want := range []int{atomicStart, atomicStart / 4, atomicStart / 16} {
		s.LearnAtomic(s.Events(), 4*time.Second, 5*time.Second)
		if s.Events() != want {
			t.Errorf("%d events after the first, want %d", s.Events(), want)
		}
		s.Forget()
		s.Forget() // the other batch in flight
	}
}
