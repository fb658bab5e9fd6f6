// Package servicebustest is a mock of Azure Service Bus on a loopback port. It has what real
// servers in the tests lack: claims-based security, sessions, locks, duplicate detection and
// Microsoft's error conditions. It follows Microsoft's documentation and SDK, so it shows that
// the adapters agree with those, and not how the service behaves.
package servicebustest

import (
	"crypto/tls"
	"encoding/pem"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/internal/test/testutil"
)

// The namespace's shared access policy, and its limit for a message.
const (
	Policy          = "RootManageSharedAccessKey"
	Key             = "c2VjcmV0+a2V5/b2YgdGhlIG1vY2s="
	MaxMessageBytes = 256 << 10
)

// Config describes a namespace.
type Config struct {
	// TLS makes it listen as the service does. Default false, as the emulator does.
	TLS bool
	// Lock is the duration of a lock. Default one minute.
	Lock time.Duration
	// AcceptWait caps the wait for a free session. Default: the time that the client asks for.
	AcceptWait time.Duration
	// Entra returns when an access token expires. Default: all have expired.
	Entra func(token string) time.Time
	// Intercept can replace the answer to a step: "attach", "send" or a management operation.
	// The message is nil for "attach". Default: none is replaced.
	Intercept func(step string, m *amqp.Message) *Answer
}

// Answer is a failure that [Config.Intercept] orders.
type Answer struct {
	// Condition rejects a message or refuses a link. With Detach, it ends the message's link.
	Condition amqp.ErrCond
	Detach    bool
	// Released and Modified are the other outcomes of a message, and Silent gives it none.
	Released, Modified, Silent bool
	// Status answers a management operation.
	Status int32
}

// Server is a namespace. One mutex guards all of its state.
type Server struct {
	// CAFile holds the certificate of a server with TLS.
	CAFile string

	cfg      Config
	listener net.Listener

	mu       sync.Mutex
	queues   map[string]*queue
	links    []*link
	sequence int64
	counts   map[string]int
}

// Start runs a namespace until the test ends.
func Start(t testing.TB, cfg Config) *Server {
	t.Helper()
	if cfg.Lock == 0 {
		cfg.Lock = time.Minute
	}
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	testutil.Must(t, err)
	s := &Server{cfg: cfg, listener: listener, queues: map[string]*queue{}, counts: map[string]int{}}
	if cfg.TLS {
		donor := httptest.NewTLSServer(nil) // of a certificate for the loopback address
		donor.Close()
		s.listener = tls.NewListener(listener, &tls.Config{Certificates: donor.TLS.Certificates})
		s.CAFile = filepath.Join(t.TempDir(), "ca.pem")
		testutil.Must(t, os.WriteFile(s.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: donor.Certificate().Raw}), 0o600))
	}
	var running sync.WaitGroup
	stop := make(chan struct{})
	t.Cleanup(func() { close(stop); _ = listener.Close(); running.Wait() })
	running.Go(func() {
		for socket, err := s.listener.Accept(); err == nil; socket, err = s.listener.Accept() {
			s.mu.Lock()
			s.counts["connect"]++
			s.mu.Unlock()
			running.Go(func() { s.serve(socket, stop) })
		}
	})
	running.Go(func() {
		for {
			select {
			case <-stop:
				return
			case <-time.After(20 * time.Millisecond):
				s.mu.Lock()
				s.expire()
				s.dispatch()
				s.mu.Unlock()
			}
		}
	})
	return s
}

// Addr is the server's host:port.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// ConnectionString is the portal's string, or the emulator's, for the server at addr.
func (s *Server) ConnectionString(addr string) string {
	text := "Endpoint=sb://" + addr + "/;SharedAccessKeyName=" + Policy + ";SharedAccessKey=" + Key
	if !s.cfg.TLS {
		text += ";UseDevelopmentEmulator=true;"
	}
	return text
}

// CreateQueue creates a queue that detects duplicates.
func (s *Server) CreateQueue(name string, sessions bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queues[name] = &queue{sessions: sessions, seen: map[any]bool{}, locks: map[string]*link{}}
}

// Messages returns what a queue holds. A header's delivery count is that of expired locks.
func (s *Server) Messages(name string) (all []*amqp.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.queues[name].entries {
		all = append(all, e.snapshot())
	}
	return all
}

// Count returns how often a management operation has succeeded, or "connect" or "attach" was asked for.
func (s *Server) Count(step string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts[step]
}

func (s *Server) intercept(step string, m *amqp.Message) *Answer {
	if s.cfg.Intercept == nil {
		return nil
	}
	return s.cfg.Intercept(step, m)
}

// forget removes links. A session's lock ends with its link, while a message's lock runs out.
func (s *Server) forget(which func(*link) bool) {
	s.links = slices.DeleteFunc(s.links, func(l *link) bool {
		if !which(l) {
			return false
		}
		l.unlockSession(false)
		return true
	})
}
