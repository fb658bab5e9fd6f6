package webhook

import (
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"testing"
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
