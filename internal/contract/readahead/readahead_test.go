package readahead

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestChunks_KeepsOrderAndBoundsWhoeverFails(t *testing.T) {
	t.Parallel()
	errRead, errVisit := errors.New("read"), errors.New("visit")
	for seed := range uint64(100) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			items, size := random.IntN(3500), 1<<random.IntN(24)
			readErr := []error{nil, errRead}[random.IntN(2)]
			failsAt := random.IntN(2*items + 1)
			perChunk := min(chunkItems, max(chunkBytes/size, 1))

			var emitted atomic.Int64
			ended := false
			read := func(ctx context.Context, emit func(int) error) error {
				defer func() { ended = true }()
				for i := range items {
					emitted.Add(1)
					if err := emit(i); err != nil {
						<-ctx.Done()
						return err
					}
				}
				return readErr
			}
			visited := 0
			err := Each(t.Context(), read, func(int) int { return size }, func(i int) error {
				synctest.Wait()
				ahead := int(emitted.Load()) - i
				if i != visited || ahead > 2*perChunk || ahead <= min(perChunk, items-i-1) {
					t.Errorf("seed %d: item %d in place %d, with %d read ahead", seed, i, visited, ahead)
				}
				if i == failsAt {
					return errVisit
				}
				visited++
				return nil
			})
			want := readErr
			if failsAt < items {
				want = errVisit
			}
			if !errors.Is(err, want) || visited != min(items, failsAt) || !ended {
				t.Errorf("seed %d: %v after %d of %d items, want %v; the reader has ended: %t", seed, err, visited, items, want, ended)
			}
		})
	}
}
