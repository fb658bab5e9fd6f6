// Package shutdown tells an adapter's running calls that the adapter was closed.
package shutdown

import "context"

// Signal is raised once, by the adapter's Close. It is safe for concurrent use. Only Raised accepts
// the zero value.
type Signal struct {
	open  context.Context     //nolint:containedctx // a call can wait for a context without a goroutine
	raise *context.CancelFunc // a function itself would make the adapters' types incomparable
}

// New returns a signal that is not raised.
func New() Signal {
	open, raise := context.WithCancel(context.Background())
	return Signal{open, &raise}
}

// Raise raises the signal. Further calls do nothing.
func (s *Signal) Raise() { (*s.raise)() }

// Done returns a channel that Raise closes.
func (s *Signal) Done() <-chan struct{} { return s.open.Done() }

// Raised reports whether Raise was called.
func (s *Signal) Raised() bool { return s.open != nil && s.open.Err() != nil }

// Bind returns a child of ctx that Raise cancels with cause, which may be nil.
func (s *Signal) Bind(ctx context.Context, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	unbind := context.AfterFunc(s.open, func() { cancel(cause) })
	return ctx, func() {
		unbind()
		cancel(nil)
	}
}
