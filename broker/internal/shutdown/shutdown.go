// Package shutdown tells an adapter's running calls that the adapter was closed.
package shutdown

import (
	"context"
	"sync"
)

// Signal is raised once, by the adapter's Close. It is safe for concurrent use.
type Signal struct {
	done chan struct{}
	once sync.Once
}

// New returns a signal that is not raised.
func New() Signal { return Signal{done: make(chan struct{})} }

// Raise raises the signal. Further calls do nothing.
func (s *Signal) Raise() { s.once.Do(func() { close(s.done) }) }

// Done returns a channel that Raise closes.
func (s *Signal) Done() <-chan struct{} { return s.done }

// Raised reports whether Raise was called.
func (s *Signal) Raised() bool {
	select {
	case <-s.done:
		return true
	default:
		return false
	}
}

// Bind returns a child of ctx that Raise cancels with cause, which may be nil.
func (s *Signal) Bind(ctx context.Context, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-s.done:
			cancel(cause)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}
