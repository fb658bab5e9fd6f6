package webhook

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"
	"time"
)

// # An answer must outlive its connection
//
// If an HTTP/1 answer has no body, net/http puts the connection back into its pool before it hands
// the answer over. The pool may close the connection in between, for example when the idle timer of
// its previous use fires. The request then fails although the receiver has accepted it, and the event
// is sent twice.
//
// The request learns of that only after Close has returned. So Close waits for an answer that has
// begun to arrive.

// longestHandover bounds that wait, because a request with a malformed answer in turn waits for Close.
const longestHandover = time.Second

// handoverConn is a connection whose Close waits for an answer that has begun.
type handoverConn struct {
	net.Conn
	answered atomic.Pointer[exchange] // the last one that has got a byte of its answer
}

func dialForHandover(d *net.Dialer) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := d.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &handoverConn{Conn: conn}, nil
	}
}

func (c *handoverConn) Read(p []byte) (int, error)  { return c.unlessBroken(c.Conn.Read(p)) }
func (c *handoverConn) Write(p []byte) (int, error) { return c.unlessBroken(c.Conn.Write(p)) }

// unlessBroken passes a result on, and expects no answer after an error.
func (c *handoverConn) unlessBroken(n int, err error) (int, error) {
	if err != nil {
		c.answered.Store(nil)
	}
	return n, err
}

func (c *handoverConn) Close() error {
	if x := c.answered.Load(); x != nil {
		select {
		case <-x.returned:
		case <-x.givenUp:
		case <-time.After(longestHandover):
		}
	}
	return c.Conn.Close()
}

// exchange follows one request, and tells its connection when the answer begins.
type exchange struct {
	returned chan struct{}
	givenUp  <-chan struct{}
	conn     atomic.Pointer[handoverConn]
	wrote    atomic.Bool
}

// newExchange also returns the context that the request must have.
func newExchange(ctx context.Context) (context.Context, *exchange) {
	x := &exchange{returned: make(chan struct{}), givenUp: ctx.Done()}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn:      func(info httptrace.GotConnInfo) { x.conn.Store(handoverConnOf(info.Conn)) },
		WroteHeaders: func() { x.wrote.Store(true) },
		GotFirstResponseByte: func() {
			if c := x.conn.Load(); c != nil {
				c.answered.Store(x)
			}
		},
	}), x
}

// roundTrip sends the request. sent reports whether its headers were written.
func (x *exchange) roundTrip(client http.RoundTripper, r *http.Request) (answer *http.Response, sent bool, err error) {
	defer close(x.returned)
	answer, err = client.RoundTrip(r)
	return answer, x.wrote.Load(), err
}

// handoverConnOf looks beneath TLS, of which a proxy can add a second layer.
func handoverConnOf(conn net.Conn) *handoverConn {
	if secure, ok := conn.(*tls.Conn); ok {
		return handoverConnOf(secure.NetConn())
	}
	own, _ := conn.(*handoverConn)
	return own
}
