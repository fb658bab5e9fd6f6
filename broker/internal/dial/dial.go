// Package dial has the connection handling that adapters share. It classifies connect
// errors, and it ends writes that have stalled.
//
// A server that stops reading (paused, short of disk, or behind a network that drops
// packets) fills the socket's buffers. The next write then blocks inside the client
// library, under a lock that publishing, pinging and closing all need. So when a call's
// context ends during a stalled write, the adapter closes the socket. The writers return
// at once, the outcome of their events is indeterminate, and the adapter reconnects.
package dial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/relay"
)

// Error returns the error of a failed attempt to connect to the named broker. The hint
// may be empty. The error is unavailable unless the caller cancelled the attempt, which
// says nothing about the server.
func Error(broker string, err error, hint string) error {
	err = fmt.Errorf("connect to %s: %w", broker, err)
	if hint != "" {
		err = relay.Hint(err, hint)
	}
	if errors.Is(err, context.Canceled) {
		return err
	}
	return relay.Unavailable(err)
}

// Within waits for a round trip no longer than ctx lasts, for clients that know no context.
// The trip may last until its connection ends, so what it writes is safe to read only if the result is nil.
func Within(ctx context.Context, trip func() error) error {
	done := make(chan error, 1)
	go func() { done <- trip() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// grace is how long a write may last after a context has ended before it counts as
// stalled. A write to a socket with free buffer space takes microseconds.
const grace = 50 * time.Millisecond

// Conn is a connection that tracks its write in progress. Writes must not overlap.
type Conn struct {
	net.Conn
	writes  atomic.Int64
	writing atomic.Int64 // number of the write in progress, 0 for none
}

// Write implements [net.Conn].
func (c *Conn) Write(p []byte) (int, error) {
	c.writing.Store(c.writes.Add(1))
	defer c.writing.Store(0)
	return c.Conn.Write(p)
}

// CloseIfStalled closes the connection if the write that is in progress now is still in
// progress after the grace period. It does not wait.
func (c *Conn) CloseIfStalled() {
	if n := c.writing.Load(); n != 0 {
		time.AfterFunc(grace, func() {
			if c.writing.Load() == n {
				_ = c.Close()
			}
		})
	}
}

// OnStall calls abort if a write stalls between the end of ctx and the call of stop.
// The function abort must close the connection.
func (c *Conn) OnStall(ctx context.Context, abort func()) (stop func()) {
	var stopped atomic.Bool
	var watch func(previous int64)
	watch = func(previous int64) {
		switch n := c.writing.Load(); {
		case stopped.Load():
		case n != 0 && n == previous:
			abort()
		default:
			time.AfterFunc(grace, func() { watch(n) })
		}
	}
	cancel := context.AfterFunc(ctx, func() { watch(0) })
	return func() {
		stopped.Store(true)
		cancel()
	}
}
