package rabbitmq

import (
	"context"
	"sync"

	"github.com/postrider/postrider/broker/internal/dial"
)

// socket is the connection below the client (and below TLS).
//
// It gathers writes: the client flushes each message by itself, which costs a
// system call each, and a call sends hundreds in a row. Between hold and release
// they are gathered.
type socket struct {
	*dial.Conn

	mu    sync.Mutex
	holds int // calls that are sending
	buf   []byte
}

// gathered is how many bytes wait at most.
const gathered = 32 << 10

// Write implements [net.Conn].
func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holds > 0 && len(s.buf)+len(p) <= gathered {
		s.buf = append(s.buf, p...)
		return len(p), nil
	}
	if err := s.flush(); err != nil {
		return 0, err
	}
	return s.Conn.Write(p)
}

// hold begins to gather writes.
func (s *socket) hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holds++
}

// release sends what was gathered. If that fails, what the client took for written
// is lost, and the connection with it.
func (s *socket) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holds--
	if err := s.flush(); err != nil {
		_ = s.Close()
	}
}

func (s *socket) flush() error {
	if len(s.buf) == 0 {
		return nil
	}
	_, err := s.Conn.Write(s.buf)
	s.buf = s.buf[:0]
	return err
}

// cutAfter closes the socket if a write stalls between the end of ctx and the call of stop.
func (s *socket) cutAfter(ctx context.Context) (stop func()) {
	return s.OnStall(ctx, func() { _ = s.Close() })
}
