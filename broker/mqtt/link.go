package mqtt

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
	"github.com/eclipse/paho.golang/paho/session/state"

	"github.com/postrider/postrider/broker/internal/dial"
	"github.com/postrider/postrider/relay"
)

// link is one connection with its session, which ends with it: nothing is ever
// sent again by the client.
type link struct {
	client *paho.Client
	socket *socket
	// window is how many events of a call are on their way at once, maxPacket the
	// size that the server takes; 0 is any.
	window, maxPacket int
	maxQoS            byte
	noRetain          bool
	trial             trial
	// silent is since when, in Unix nanoseconds, it has acknowledged nothing that it
	// was asked to; 0 if nothing is amiss.
	silent atomic.Int64

	began time.Time
	end   sync.Once
	down  chan struct{} // closed when the connection is lost; then the rest is known
	lived time.Duration
	code  byte // of the server's DISCONNECT; 0 for none
}

// obey notes the limits that the server announced. The client itself keeps to the
// Receive Maximum, over all calls; the window only saves idle workers.
func (l *link) obey(p *paho.ConnackProperties) {
	l.window, l.maxQoS = maxWorkers, 2
	if p == nil {
		return
	}
	l.noRetain = !p.RetainAvailable
	if p.MaximumQoS != nil {
		l.maxQoS = *p.MaximumQoS
	}
	if p.ReceiveMaximum != nil {
		l.window = max(1, min(l.window, int(*p.ReceiveMaximum)))
	}
	if p.MaximumPacketSize != nil {
		l.maxPacket = int(*p.MaximumPacketSize)
	}
}

func (l *link) isDown() bool {
	select {
	case <-l.down:
		return true
	default:
		return false
	}
}

func (l *link) shortLived() bool { return l.lived < longestPause }

// lost says why there is no connection any more.
func (l *link) lost() error {
	if l.code != 0 {
		r := &refusal{l.code, false}
		return relay.Hint(r, r.hint())
	}
	err := errors.New("connection lost")
	if cause := l.socket.err.Load(); cause != nil {
		err = fmt.Errorf("connection lost: %w", *cause)
	}
	if l.shortLived() { // older versions of Mosquitto say nothing to a client that is replaced
		return relay.Hint(err, "if it goes on, see the server's log: another client may have the same client_id")
	}
	return err
}

// ownSession hears of the connection's end before those who wait for their acks
// do, and leaves none of them waiting.
type ownSession struct {
	*state.State
	broker *Broker
	link   *link
}

// ConnectionLost implements the client's session.
func (s *ownSession) ConnectionLost(bye *packets.Disconnect) error {
	s.link.end.Do(func() {
		s.link.lived = time.Since(s.link.began)
		if bye != nil {
			s.link.code = bye.ReasonCode
			if blames(bye.ReasonCode) {
				s.broker.suspicious.Store(true)
			}
		}
		close(s.link.down)
	})
	return errors.Join(s.State.ConnectionLost(bye), s.Close())
}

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
