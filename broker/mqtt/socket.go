package mqtt

import (
	"bufio"
	"context"
	"net"
	"sync"
	"sync/atomic"

	"github.com/postrider/postrider/broker/internal/dial"
)

// socket is a connection as the client needs it. The client locks it for each
// packet, which it writes in four parts: they leave as one at the unlock.
type socket struct {
	*dial.Conn
	mu     sync.Mutex
	packet *bufio.Writer
	in     *bufio.Reader // the client reads byte by byte
	err    atomic.Pointer[error]
}

func newSocket(conn net.Conn) *socket {
	s := &socket{Conn: &dial.Conn{Conn: conn}}
	s.packet = bufio.NewWriterSize(s.Conn, 16<<10)
	s.in = bufio.NewReader(bare{s})
	return s
}

// Lock implements [sync.Locker], by which the client knows that packets of several
// goroutines do not mix.
func (s *socket) Lock() { s.mu.Lock() }

// Unlock sends the packet. An error ends the connection, which its reader notices.
func (s *socket) Unlock() {
	defer s.mu.Unlock()
	if err := s.packet.Flush(); err != nil {
		s.fail(err)
	}
}

// Write takes a part of a packet, under the lock.
func (s *socket) Write(p []byte) (int, error) { return s.packet.Write(p) }

// Read implements [net.Conn].
func (s *socket) Read(p []byte) (int, error) { return s.in.Read(p) }

// bare is the connection under the buffers.
type bare struct{ *socket }

func (s bare) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if err != nil {
		s.err.CompareAndSwap(nil, &err)
	}
	return n, err
}

func (s *socket) fail(err error) {
	s.err.CompareAndSwap(nil, &err)
	_ = s.Conn.Close()
}

// cutAfter closes the socket if a write stalls between the end of ctx and the call of stop.
func (s *socket) cutAfter(ctx context.Context) (stop func()) {
	return s.OnStall(ctx, func() { s.fail(context.Cause(ctx)) })
}
