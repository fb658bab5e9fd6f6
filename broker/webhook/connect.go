package webhook

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/endpoint"
)

// connections are those of all calls. They are used without an http.Client, which
// would follow redirects and keep cookies.
type connections struct {
	mu        sync.Mutex
	transport http.RoundTripper
	roots     string // the PEM text that transport trusts
}

// client returns what to send with. New authorities in the file get new
// connections.
func (cs *connections) client(c *Config) (http.RoundTripper, error) {
	var roots []byte
	if c.TLS.CAFile != "" {
		var err error
		if roots, err = endpoint.TLS(c.TLS).ReadCA(); err != nil {
			return nil, err
		}
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.transport != nil && cs.roots == string(roots) {
		return cs.transport, nil
	}
	var pool *x509.CertPool // nil: those of the system
	if c.TLS.CAFile != "" {
		if pool = endpoint.ParseRoots(roots); pool == nil {
			return nil, errors.New("tls ca_file: no certificate in it")
		}
	}
	cs.closeIdle()
	cs.transport, cs.roots = c.transport(pool), string(roots)
	return cs.transport, nil
}

func (cs *connections) close() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.closeIdle()
}

func (cs *connections) closeIdle() {
	if t, ok := cs.transport.(*http.Transport); ok {
		t.CloseIdleConnections()
	}
}

func (c *Config) transport(roots *x509.CertPool) *http.Transport {
	dialer := &net.Dialer{Timeout: 10 * time.Second, KeepAlive: 15 * time.Second, Control: c.permit}
	t := &http.Transport{
		ForceAttemptHTTP2:   true, // not by default with a TLS configuration of one's own
		MaxIdleConns:        1000,
		MaxIdleConnsPerHost: c.Concurrency,
		// Shorter than the patience of common servers (5 s): a request that meets the
		// end of its connection is of unknown fate.
		IdleConnTimeout:        4 * time.Second,
		TLSHandshakeTimeout:    10 * time.Second,
		ExpectContinueTimeout:  time.Second,
		DisableCompression:     true, // answers are not read
		MaxResponseHeaderBytes: 64 << 10,
		HTTP2:                  &http.HTTP2Config{SendPingTimeout: 5 * time.Second, PingTimeout: 5 * time.Second},
		TLSClientConfig:        &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots},
	}
	if c.TLS.CertFile != "" {
		// Read at each handshake, so that the next connection has a renewed one.
		t.TLSClientConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := endpoint.TLS(c.TLS).Certificate()
			return &pair, err
		}
	}
	if proxy, _ := parseProxy(c.Proxy); proxy != nil { // checked by validate
		t.Proxy = http.ProxyURL(proxy)
		dialer.Control = nil // it would judge the proxy's address
	}
	t.DialContext = dialer.DialContext
	return t
}
