package doctor

import (
	"context"
	"errors"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/relay"
)

// WhyPollingOnly returns the reason if an opened store knows, without connecting, that it will not
// listen for wake-ups.
func WhyPollingOnly(ctx context.Context, store relay.Store) error {
	waker, ok := store.(relay.Waker)
	if !ok {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	stop()
	err := waker.Listen(ctx, func() {})
	if !errors.Is(err, ability.ErrPollingOnly) {
		return nil
	}
	return err
}
