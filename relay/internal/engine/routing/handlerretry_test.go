package routing

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/handlerretry"
	"github.com/postrider/postrider/relay/internal/spec"
)

func TestRetryWait_AHandlersDefaultsLastAboutADay(t *testing.T) {
	var total time.Duration
	for attempt := 1; attempt < handlerretry.MaxAttempts; attempt++ {
		total += RetryWait(spec.Retry{Longest: handlerretry.LongestWait}, attempt)
	}
	if total < 22*time.Hour || total > 26*time.Hour {
		t.Errorf("the retries last %v", total)
	}
}
