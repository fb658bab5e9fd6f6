package inspect

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

func TestWhy_AdvisesNoRetryOfACallThatStillRuns(t *testing.T) {
	e := Event{Held: string(storeapi.HeldRetry), Failures: storeapi.Failures{Running: true}, DueInSeconds: 15}
	if got := headReasons(e, e); len(got) != 1 || strings.Contains(got[0].Hint, "postrider") {
		t.Errorf("%+v", got)
	}
}
