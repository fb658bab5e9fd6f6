package admit

import (
	"testing"
	"time"
)

func TestSizer_FitsABatchIntoHalfTheTimeout(t *testing.T) {
	t.Parallel()
	var s Sizer
	for range 30 {
		s.Learn(s.Events(), 0, time.Duration(s.Events())*100*time.Millisecond, 4*time.Second)
	}
	if n := s.Events(); n < 10 || n > 22 {
		t.Errorf("%d events of 100 ms each for 2 s", n)
	}
}
