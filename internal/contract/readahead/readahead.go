// Package readahead lets a slow reader and a slow user of a sequence work at the same time.
package readahead

import (
	"context"
	"sync"
)

// A chunk has at most so many items, and not many more bytes. Two are in memory.
const chunkItems, chunkBytes = 1000, 4 << 20

// Read passes each item of a sequence to emit, and ends if that fails.
type Read[T any] func(ctx context.Context, emit func(T) error) error

// Chunks runs read in a goroutine of its own, and gives its items to visit, in their order. Even if read
// fails, visit first gets every item that was emitted. An error of visit cancels read, and is the result.
// Chunks returns only after read has.
func Chunks[T any](ctx context.Context, read Read[T], bytesOf func(T) int, visit func([]T) error) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	reading, stop := context.WithCancel(ctx)
	defer stop()
	abandoned := make(chan struct{})
	defer close(abandoned)

	c := &chunker[T]{bytesOf: bytesOf, full: make(chan []T), abandoned: abandoned}
	var readErr error
	reader.Go(func() {
		defer close(c.full)
		readErr = read(reading, c.add)
		_ = c.flush() // it fails only if nobody wants the result
	})
	for chunk := range c.full {
		if err := visit(chunk); err != nil {
			return err
		}
	}
	return readErr
}

// Each is [Chunks] for a visitor of single items.
func Each[T any](ctx context.Context, read Read[T], bytesOf func(T) int, visit func(T) error) error {
	return Chunks(ctx, read, bytesOf, func(chunk []T) error {
		for _, item := range chunk {
			if err := visit(item); err != nil {
				return err
			}
		}
		return nil
	})
}

// chunker belongs to the goroutine that reads.
type chunker[T any] struct {
	bytesOf   func(T) int
	full      chan []T
	abandoned <-chan struct{}

	items []T
	bytes int
}

func (c *chunker[T]) add(item T) error {
	c.items = append(c.items, item)
	c.bytes += c.bytesOf(item)
	if len(c.items) < chunkItems && c.bytes < chunkBytes {
		return nil
	}
	return c.flush()
}

func (c *chunker[T]) flush() error {
	if len(c.items) == 0 {
		return nil
	}
	select {
	case c.full <- c.items:
		c.items = make([]T, 0, len(c.items))
		c.bytes = 0
		return nil
	case <-c.abandoned:
		return context.Canceled
	}
}
