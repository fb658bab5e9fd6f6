package branches

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

// A result of nil says that an event has left the table, and lets the later events of its key go on.
func TestSplitParts_AnEventThatWasNotReachedIsNotSent(t *testing.T) {
	const timeout = time.Minute
	for name, second := range map[string]struct {
		takes  time.Duration
		result error
	}{
		"after a failed call": {result: &splitFailure{cause: errors.New("connection refused")}},
		"after a slow call":   {takes: timeout / 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, items := &Splitter{timeout: timeout}, []*buffer.Item{{}, {}, {}}
				errs := s.splitParts(items, [][]int{{0}, {1}, {2}}, func(part []*buffer.Item) []error {
					if part[0] != items[1] {
						return []error{nil}
					}
					time.Sleep(second.takes)
					return []error{second.result}
				})
				for i, want := range []error{nil, second.result, errclass.ErrNotSent} {
					if !errors.Is(errs[i], want) {
						t.Errorf("event %d has the result %v, want %v", i, errs[i], want)
					}
				}
			})
		})
	}
}
