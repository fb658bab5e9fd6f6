package fault

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

func (s *store) Archive() storeapi.Archive { return archive{s.inner.Archive(), s.in} }

type archive struct {
	inner storeapi.Archive
	in    *Injector
}

func (a archive) Update(ctx context.Context, broker string, change func(string, time.Time) string) error {
	_, err := do(ctx, a.in, "Update", 0, func(ctx context.Context) (none, error) { return none{}, a.inner.Update(ctx, broker, change) })
	return err
}

func (a archive) Position(ref storeapi.Ref) int64 {
	return a.inner.Position(ref)
}

func (a archive) Recall(ctx context.Context, q storeapi.RecallQuery, each func(storeapi.Row) error) (missing string, err error) {
	return do(ctx, a.in, "Recall", 0, func(ctx context.Context) (string, error) { return a.inner.Recall(ctx, q, each) })
}
