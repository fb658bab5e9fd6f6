package nats

import (
	"context"
	"net"
	"time"

	"github.com/postrider/postrider/broker/internal/dial"
)

// cutAfter closes the link's socket if a write is stalled when ctx ends, unless stop was
// called first. nats.go's own write deadline is no substitute: it is a minute by default,
// and after it nats.go drops the bytes and keeps using the connection.
func (l *link) cutAfter(ctx context.Context) (stop func() bool) {
	return context.AfterFunc(ctx, func() {
		if s := l.wire.Load(); s != nil {
			s.CloseIfStalled()
		}
	})
}

type dialer func(network, address string) (net.Conn, error)

func (d dialer) Dial(network, address string) (net.Conn, error) { return d(network, address) }

// dialer makes the sockets of a link, for its whole life: they are closed when
// life ends.
func (l *link) dialer(life context.Context, timeout time.Duration) dialer {
	return func(network, address string) (net.Conn, error) {
		d := net.Dialer{Timeout: timeout}
		conn, err := d.DialContext(life, network, address)
		if err != nil {
			return nil, err
		}
		s := &dial.Conn{Conn: conn}
		context.AfterFunc(life, func() { _ = s.Close() })
		l.wire.Store(s)
		return s, nil
	}
}
