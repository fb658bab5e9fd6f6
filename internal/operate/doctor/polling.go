package doctor

import (
	"context"
	"errors"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// WhyPollingOnly returns the reason if an opened store knows, without connecting, that it will not
// listen for wake-ups.
func WhyPollingOnly(ctx context.Context, store storeapi.Store) error {
	waker, ok := store.(storeapi.Waker)
	if !ok {
		return nil
	}
	ctx, stop := context.WithCancel(ctx)
	stop()
	err := waker.Listen(ctx, func() {})
	if !errors.Is(err, storeapi.ErrPollingOnly) {
		return nil
	}
	return err
}
