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
	// answered is the last request that has got a byte of its answer. It is done when the request
	// has returned or was given up.
	answered atomic.Pointer[context.Context]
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
	if request := c.answered.Load(); request != nil {
		waitFor(*request, time.Now().Add(longestHandover))
	}
	return c.Conn.Close()
}

// roundTrip sends a request, and tells its connection when the answer begins. sent reports whether
// the headers were written.
func roundTrip(client http.RoundTripper, r *http.Request) (answer *http.Response, sent bool, err error) {
	request, returned := context.WithCancel(r.Context())
	defer returned()
	var conn atomic.Pointer[handoverConn]
	var wrote atomic.Bool
	answer, err = client.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), &httptrace.ClientTrace{
		GotConn:      func(info httptrace.GotConnInfo) { conn.Store(handoverConnOf(info.Conn)) },
		WroteHeaders: func() { wrote.Store(true) },
		GotFirstResponseByte: func() {
			if c := conn.Load(); c != nil {
				c.answered.Store(&request)
			}
		},
	})))
	return answer, wrote.Load(), err
}

// handoverConnOf looks beneath TLS, of which a proxy can add a second layer.
func handoverConnOf(conn net.Conn) *handoverConn {
	if secure, ok := conn.(*tls.Conn); ok {
		return handoverConnOf(secure.NetConn())
	}
	own, _ := conn.(*handoverConn)
	return own
}
