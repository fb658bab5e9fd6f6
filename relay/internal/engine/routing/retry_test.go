package routing

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/backoff"
)

// TestLongestWait: no back-off reaches as far as what stores take as due.
func TestLongestWait(t *testing.T) {
	t.Parallel()
	for n := range 200 {
		for range 20 {
			if d := RetryDelay(n); d <= 0 || d > time.Minute || d >= storeapi.LongestWait {
				t.Fatalf("wait %d is %v", n, d)
			}
		}
	}
	if asked := errclass.LongestRetryAfter + backoff.JitterUp(errclass.LongestRetryAfter); asked >= storeapi.LongestWait || storeapi.LongestWait > 2*time.Hour {
		t.Errorf("%v against %v", asked, storeapi.LongestWait)
	}
}
