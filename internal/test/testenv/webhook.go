//go:build unix

package testenv

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"
)

// WebhookConfig describes a receiver of webhooks.
type WebhookConfig struct {
	// TLS makes it speak HTTPS, and so HTTP/2, with a certificate for 127.0.0.1 and
	// localhost of an authority in [WebhookServer.CAFile].
	TLS bool
	// MaxBytes is the size of the largest body; above it the answer is 413. Default:
	// none.
	MaxBytes int
	// Answer decides about a request whose body was read, and may write headers and a
	// body. Only what it answers with 2xx is kept. Default: 204 for all.
	Answer func(w http.ResponseWriter, r WebhookRequest) (status int)
}

// WebhookRequest is a request as it came.
type WebhookRequest struct {
	// Method and URI are as in the request line.
	Method, URI string
	// Proto is HTTP/1.1 or HTTP/2.0.
	Proto string
	// Header has the names as Go spells them.
	Header http.Header
	// Body is what was sent, byte for byte.
	Body []byte
}

// WebhookServer receives webhooks in the test's own process. What it kept survives
// Kill, as in a receiver with a database.
type WebhookServer struct {
	cfg  WebhookConfig
	tb   testing.TB
	addr string
	certified

	mu    sync.Mutex
	kept  []WebhookRequest
	seen  int
	http  *http.Server
	ended chan struct{}
}

// StartWebhook starts a receiver for this test alone; it is gone after the test.
func StartWebhook(t testing.TB, cfg WebhookConfig) *WebhookServer {
	t.Helper()
	ports, err := freePorts(1)
	if err != nil {
		t.Fatalf("webhook receiver: %v", err)
	}
	s := &WebhookServer{cfg: cfg, tb: t, addr: loopback(ports[0])}
	if cfg.TLS {
		dir, err := newDir("webhook")
		if err == nil {
			s.ca, err = newAuthority(dir)
		}
		if err != nil {
			t.Fatalf("webhook receiver: %v", err)
		}
	}
	s.Start()
	t.Cleanup(s.Kill)
	return s
}

// URL is http://127.0.0.1:port, or https://….
func (s *WebhookServer) URL() string {
	if s.cfg.TLS {
		return "https://" + s.addr
	}
	return "http://" + s.addr
}

// Addr is its host:port.
func (s *WebhookServer) Addr() string { return s.addr }

// Kept returns what was answered with 2xx, in the order in which it came.
func (s *WebhookServer) Kept() []WebhookRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.kept)
}

// Requests is the number of all requests, whatever the answer.
func (s *WebhookServer) Requests() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.seen
}

// Start starts it again after Kill, on the same port.
func (s *WebhookServer) Start() {
	s.tb.Helper()
	listener, err := net.Listen("tcp4", s.addr)
	for end := time.Now().Add(grace); err != nil && time.Now().Before(end); listener, err = net.Listen("tcp4", s.addr) {
		time.Sleep(20 * time.Millisecond) // a connection to elsewhere may hold the port for a moment
	}
	if err != nil {
		s.tb.Fatalf("webhook receiver: %v", err)
	}
	server := &http.Server{Handler: s, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)}
	ended := make(chan struct{})
	s.mu.Lock()
	s.http, s.ended = server, ended
	s.mu.Unlock()
	go func() {
		defer close(ended)
		if s.cfg.TLS {
			err = server.ServeTLS(listener, s.ca.file("server.pem"), s.ca.file("server-key.pem"))
		} else {
			err = server.Serve(listener)
		}
		if !errors.Is(err, http.ErrServerClosed) {
			s.tb.Errorf("webhook receiver: %v", err)
		}
	}()
}

// Kill closes its port and every connection at once.
func (s *WebhookServer) Kill() {
	s.mu.Lock()
	server, ended := s.http, s.ended
	s.mu.Unlock()
	_ = server.Close()
	<-ended
}

// ServeHTTP implements [http.Handler].
func (s *WebhookServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.seen++
	s.mu.Unlock()
	if s.cfg.MaxBytes > 0 && r.ContentLength > int64(s.cfg.MaxBytes) {
		w.WriteHeader(http.StatusRequestEntityTooLarge)
		return
	}
	body, err := io.ReadAll(r.Body)
	if err != nil { // half a request is none
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	got := WebhookRequest{Method: r.Method, URI: r.RequestURI, Proto: r.Proto, Header: r.Header, Body: body}
	status := http.StatusNoContent
	if s.cfg.Answer != nil {
		status = s.cfg.Answer(w, got)
	}
	if status >= 200 && status <= 299 {
		s.mu.Lock()
		s.kept = append(s.kept, got)
		s.mu.Unlock()
	}
	w.WriteHeader(status)
}
