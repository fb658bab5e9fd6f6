package testenv

import (
	"net"
	"net/url"
	"sync"
	"testing"
	"time"
)

// FaultProxy forwards TCP connections to a server and breaks them on demand.
// Its methods may be called from several goroutines.
type FaultProxy struct {
	listener net.Listener
	running  sync.WaitGroup

	mu      sync.Mutex
	changed chan struct{} // closed and replaced with every change of the faults
	targets []string      // new connections go to each in turn
	dialed  int
	answers int // replies that followed a request
	closed  bool
	faults  faults
	conns   map[*proxied]struct{}
}

type faults struct {
	paused      bool          // forward nothing
	dropReplies bool          // forward requests, throw replies away
	refuse      bool          // close new connections at once
	delay       time.Duration // before each chunk, in both directions
	cutIn       int           // chunks from clients until one resets its connection; 0 for never

	pauseBefore func(request []byte) bool // nil for never
	dropWords   []string                  // chunks with one of them are thrown away
}

// proxied is one connection through the proxy.
type proxied struct {
	client net.Conn
	server net.Conn // nil until it is dialed
	asked  bool     // a request has passed since the last reply
	lost   bool     // replies were thrown away: it cannot be continued
	// but are the replies that pass, while others are thrown away for ever; nil for all.
	but func(reply []byte) bool
}

// Proxy starts a proxy in front of target, a host:port, for this test.
func Proxy(t testing.TB, target string) *FaultProxy {
	t.Helper()
	l, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatalf("proxy: %v", err)
	}
	p := &FaultProxy{targets: []string{target}, listener: l, changed: make(chan struct{}), conns: map[*proxied]struct{}{}}
	p.running.Go(p.accept)
	t.Cleanup(p.close)
	return p
}

// Addr is the proxy's host:port.
func (p *FaultProxy) Addr() string { return p.listener.Addr().String() }

// URL is serverURL with the proxy's host and port in place of the server's.
func (p *FaultProxy) URL(t testing.TB, serverURL string) string {
	t.Helper()
	u, err := url.Parse(serverURL)
	if err != nil {
		t.Fatalf("server URL: %v", err)
	}
	u.Host = p.Addr()
	return u.String()
}

// Redirect sends new connections to each of the targets in turn. Open connections stay where they
// are, as after a change in DNS.
func (p *FaultProxy) Redirect(targets ...string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.targets = targets
}

func (p *FaultProxy) nextTarget() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dialed++
	return p.targets[p.dialed%len(p.targets)]
}

// Cut resets every open connection. New ones pass.
func (p *FaultProxy) Cut() { p.change(func(*faults) {}, func(*proxied) bool { return true }) }

// CutAt resets a connection in place of forwarding the nth chunk that clients send from now on.
// The result reports whether that has happened.
func (p *FaultProxy) CutAt(n int) (happened func() bool) {
	p.change(func(f *faults) { f.cutIn = n }, nil)
	return func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.faults.cutIn == 0
	}
}

// Refuse resets every open connection, and each new one at once, until Resume.
func (p *FaultProxy) Refuse() {
	p.change(func(f *faults) { f.refuse = true }, func(*proxied) bool { return true })
}

// Pause makes every connection half-open until Resume: new ones are accepted,
// nothing is forwarded, nothing is closed.
func (p *FaultProxy) Pause() { p.change(func(f *faults) { f.paused = true }, nil) }

// PauseBefore calls Pause in place of forwarding the next chunk from a client that matches, and
// then closes the returned channel.
func (p *FaultProxy) PauseBefore(matches func(request []byte) bool) <-chan struct{} {
	paused := make(chan struct{})
	p.change(func(f *faults) {
		f.pauseBefore = func(request []byte) bool {
			if !matches(request) {
				return false
			}
			close(paused)
			return true
		}
	}, nil)
	return paused
}

// DropReplies lets requests through and throws the server's replies away until
// Resume, which resets the connections that lost some: a lost ack.
func (p *FaultProxy) DropReplies() { p.change(func(f *faults) { f.dropReplies = true }, nil) }

// Mute throws away what the server says from now on to those who are connected, but
// for the chunks that a function lets pass: a server that answers pings and nothing
// else. New connections are whole.
func (p *FaultProxy) Mute(but func(reply []byte) bool) {
	p.change(func(*faults) {}, func(c *proxied) bool { c.but = but; return false })
}

// SetDelay holds every chunk of up to 32 KiB back for d, in both directions.
// It stays until it is set to 0.
func (p *FaultProxy) SetDelay(d time.Duration) { p.change(func(f *faults) { f.delay = d }, nil) }

// Resume ends Refuse, Pause and DropReplies.
func (p *FaultProxy) Resume() {
	p.change(func(f *faults) { *f = faults{delay: f.delay} }, func(c *proxied) bool { return c.lost })
}

// RoundTrips counts the times that a server has replied after a request, over all connections.
func (p *FaultProxy) RoundTrips() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.answers
}

// Conns is the number of open connections.
func (p *FaultProxy) Conns() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns)
}

func (p *FaultProxy) change(set func(*faults), cut func(*proxied) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	set(&p.faults)
	close(p.changed)
	p.changed = make(chan struct{})
	for c := range p.conns {
		if cut != nil && cut(c) {
			c.reset()
		}
	}
}

func (p *FaultProxy) close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	_ = p.listener.Close()
	p.Cut()
	p.running.Wait()
}
