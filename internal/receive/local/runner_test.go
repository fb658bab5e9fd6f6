package local

import (
	"context"
	"testing"

	"github.com/postrider/postrider/internal/receive/calls"
)

// Such a call can end before its try has noticed the timeout, and its own outcome then decides.
func TestRunner_ACallThatReturnsTheErrorOfItsContextHasObeyedTheTimeout(t *testing.T) {
	t.Parallel()
	r := newRunner(1, nil)
	own := calls.TimedOut(context.DeadlineExceeded)
	if got := r.outcomeOf(t.Context(), own); got.Error() != own.Error() {
		t.Errorf("a deadline of the handler's own has become %q", got)
	}
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if got, want := r.outcomeOf(expired, own), r.pool.Obeyed(); got.Error() != want.Error() {
		t.Errorf("got %q, want %q", got, want)
	}
}
