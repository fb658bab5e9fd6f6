package admin

import (
	"context"
	"time"
)

// shared asks the databases for one request at a time; those that waited meanwhile share
// the next answer. Each of many at once would take a connection that settles and leases
// wait for.
type shared[T any] struct {
	turn  chan struct{} // held by the request that asks
	began time.Time     // when it began to
	last  T
}

func newShared[T any]() shared[T] { return shared[T]{turn: make(chan struct{}, 1)} }

// get returns an answer that was asked for after the call began. Nobody may change it.
func (s *shared[T]) get(ctx context.Context, timeout time.Duration, ask func(context.Context) T) T {
	came := time.Now()
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if !s.began.After(came) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		defer cancel()
		s.began = time.Now()
		s.last = ask(ctx)
	}
	return s.last
}
