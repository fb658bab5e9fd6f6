package inspect_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/relay/memory"
)

func TestComplete_FailsIfItCannotLookForGaps(t *testing.T) {
	for failure, fails := range map[error]bool{errors.New("locked"): true, errors.ErrUnsupported: false} {
		synctest.Test(t, func(t *testing.T) {
			db := memory.New(memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
				if method == "Checkpoints" {
					return failure
				}
				return nil
			}})
			s := inspect.NewStatus("shop")
			if err := (inspect.Outbox{Backend: db.OperatorBackend()}).Complete(t.Context(), &s); (err != nil) != fails || !s.RelaysRead {
				t.Errorf("%v: got %v, and the relays were read: %t", failure, err, s.RelaysRead)
			}
		})
	}
}
