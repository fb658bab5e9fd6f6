package webhook

import (
	"context"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestPublish_AnAnswerOutlivesItsPooledConnection(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(http.Handler) *httptest.Server{"http": httptest.NewServer, "https": httptest.NewTLSServer} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := start(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) }))
			defer server.Close()
			b, err := New(Config{URL: server.URL, AllowPrivate: prefixes("127.0.0.0/8")})
			testutil.Must(t, err)
			defer b.Close(t.Context())
			roots := x509.NewCertPool()
			if server.TLS != nil {
				roots.AddCert(server.Certificate())
			}
			pool := b.cfg.transport(roots)
			b.connections.transport = pool

			// The client calls PutIdleConn between pooling the connection and returning the answer.
			published := make(chan struct{})
			ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{PutIdleConn: func(error) {
				go pool.CloseIdleConnections()
				select {
				case <-published: // without its answer
				case <-time.After(50 * time.Millisecond): // a Close that waits gives no signal
				}
			}})
			err = b.Publish(ctx, []relay.Event{{Identity: "1", Topic: "t", Destination: server.URL}})[0]
			close(published)
			testutil.Must(t, err)
		})
	}
}

func TestHandover_CloseWaitsOnlyWhileAnAnswerMayCome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			before  func(*handoverConn)
			returns time.Duration // the request
			want    time.Duration
		}{
			"an answer":          {func(*handoverConn) {}, time.Millisecond, time.Millisecond},
			"a malformed answer": {func(*handoverConn) {}, time.Hour, longestHandover},
			"a failed read":      {func(c *handoverConn) { _, _ = c.Read(make([]byte, 1)) }, time.Hour, 0},
			"a failed write":     {func(c *handoverConn) { _, _ = c.Write(make([]byte, 1)) }, time.Hour, 0},
		} {
			near, far := net.Pipe()
			testutil.Must(t, far.Close())
			request, cancel := context.WithTimeout(t.Context(), c.returns)
			conn, began := &handoverConn{Conn: near}, time.Now()
			_, x := newExchange(request)
			conn.answered.Store(x)
			c.before(conn)
			testutil.Must(t, conn.Close())
			cancel()
			if took := time.Since(began); took != c.want {
				t.Errorf("after %s, Close took %v, want %v", name, took, c.want)
			}
		}
	})
}
