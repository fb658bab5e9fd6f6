package shutdown

import (
	"context"
	"errors"
	"io"
	"testing"
)

func TestSignal(t *testing.T) {
	t.Parallel()
	s := New()
	ctx, cancel := s.Bind(t.Context(), io.EOF)
	defer cancel()
	before := s.Raised()
	s.Raise()
	s.Raise()
	<-ctx.Done()
	if before || !s.Raised() || !errors.Is(context.Cause(ctx), io.EOF) {
		t.Errorf("raised before: %v, after: %v, cause: %v", before, s.Raised(), context.Cause(ctx))
	}
}
