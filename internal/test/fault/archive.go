package fault

import (
	"context"
	"errors"
	"time"

	"github.com/postrider/postrider/internal/storeapi"
)

func (s *store) Archive() storeapi.Archive {
	if a, ok := s.inner.(storeapi.Archiver); ok {
		return archive{a.Archive(), s.in}
	}
	return archive{}
}

// archive has no inner one if the store has none.
type archive struct {
	inner storeapi.Archive
	in    *Injector
}

func (a archive) Update(ctx context.Context, broker string, change func(string, time.Time) string) error {
	if a.inner == nil {
		return errors.ErrUnsupported
	}
	_, err := do(ctx, a.in, "Update", 0, func(ctx context.Context) (none, error) { return none{}, a.inner.Update(ctx, broker, change) })
	return err
}

func (a archive) Position(ref storeapi.Ref) int64 {
	if a.inner == nil {
		return 0
	}
	return a.inner.Position(ref)
}

func (a archive) Recall(ctx context.Context, q storeapi.RecallQuery, each func(storeapi.Row) error) (missing string, err error) {
	if a.inner == nil {
		return "this kind of store cannot read its history", nil
	}
	return do(ctx, a.in, "Recall", 0, func(ctx context.Context) (string, error) { return a.inner.Recall(ctx, q, each) })
}
