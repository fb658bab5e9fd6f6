package operate_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/operate"
)

type blockedBy string

func (b blockedBy) Blocker(context.Context, bool) string { return string(b) }

func (blockedBy) TimedOutBy(context.Context, error, bool) string { return "" }

func TestUnlessBlocked_EndsOnlyWorkThatWaitsForASession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(ctx context.Context) error {
			select {
			case <-ctx.Done():
			case <-time.After(2 * time.Minute):
			}
			return ctx.Err()
		}
		if err := operate.UnlessBlocked(t.Context(), blockedBy(""), true, slow); err != nil {
			t.Error(err)
		}
		began := time.Now()
		err := operate.UnlessBlocked(t.Context(), blockedBy("pid 7"), true, slow)
		if !strings.Contains(fmt.Sprint(err), "held by pid 7") || time.Since(began) > 10*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
