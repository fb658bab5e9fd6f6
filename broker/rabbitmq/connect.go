package rabbitmq

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/internal/dial"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/conn/failover"
	"github.com/postrider/postrider/relay"
)

// link is one connection with its channels. It is never mended: when it is lost,
// the next call makes another.
type link struct {
	broker *Broker
	host   string
	conn   *amqp.Connection
	wire   *socket
	// hasOtherHosts says that the URL lists several hosts.
	hasOtherHosts bool
	// maxBody is the largest payload that the server takes, as far as is known.
	maxBody atomic.Int64
	blocked blocked

	mu   sync.Mutex
	free []*channel
}

const (
	// greeting is what the handshake may take beyond the connect timeout: a server
	// that refuses a login says so only after 3 seconds.
	greeting = 2500 * time.Millisecond
	// goodbye is how long a server may take to answer a close.
	goodbye = 200 * time.Millisecond
	// redial is how long a failed dial answers for the calls that follow: each
	// destination probes by itself, and they share the connection.
	redial = 100 * time.Millisecond
	// largestBody is more than any server takes.
	largestBody = 512 << 20
)

// failedDial is the last dial that came to nothing.
type failedDial struct {
	err error
	at  time.Time
}

// connect returns the link, and makes it where there is none. One call dials at
// a time; those who waited for a dial that failed share its error, so that a
// server which does not answer costs each of them one timeout, not one after the
// other.
func (b *Broker) connect(ctx context.Context) (*link, error) {
	if b.closed.Raised() {
		return nil, relay.Unavailable(errClosed)
	}
	if l := b.link.Load(); l != nil && !l.conn.IsClosed() {
		return l, l.blocked.err()
	}
	if ctx.Err() != nil {
		return nil, connectError(ctx, context.Cause(ctx))
	}
	began := time.Now()
	select {
	case b.dialing <- struct{}{}:
		defer func() { <-b.dialing }()
	case <-b.closed.Done():
		return nil, relay.Unavailable(errClosed)
	case <-ctx.Done():
		return nil, connectError(ctx, context.Cause(ctx))
	}
	if l := b.link.Load(); l != nil && !l.conn.IsClosed() {
		return l, l.blocked.err()
	}
	if f := b.failed.Load(); f != nil && began.Before(f.at.Add(redial)) {
		return nil, f.err
	}
	l, err := b.dial(ctx)
	if err != nil {
		err = connectError(ctx, err)
		if ctx.Err() == nil { // else it says nothing of the server
			b.failed.Store(&failedDial{err, time.Now()})
		}
		return nil, err
	}
	b.link.Store(l)
	if b.closed.Raised() { // Close may have looked before the link was there
		l.close()
		return nil, relay.Unavailable(errClosed)
	}
	return l, nil
}

// Connect makes a plain client of the configured server with the same login and TLS as a
// Broker, for who looks at queues beside one. The caller closes it.
func (c Config) Connect(ctx context.Context) (*amqp.Connection, error) {
	b, err := New(c)
	if err != nil {
		return nil, err
	}
	l, err := b.connect(ctx)
	if l == nil {
		return nil, err
	}
	return l.conn, nil
}

func connectError(ctx context.Context, err error) error {
	hint := ""
	refused, isRefusal := errors.AsType[*amqp.Error](err)
	_, isNetwork := errors.AsType[*net.OpError](err)
	switch {
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case relay.HintOf(err) != "": // from explainLogin
	case errors.Is(err, amqp.ErrCredentials), isRefusal && refused.Code == amqp.AccessRefused:
		hint = "check user and password of the broker; the user guest may log in from the server's own host only"
	case isRefusal && refused.Code == amqp.NotAllowed:
		hint = "check that the vhost in the broker's URL exists, that the user may access it, and its limit of connections"
	case strings.Contains(err.Error(), amqp.ErrFrameTooLarge.Reason): // another protocol's greeting, read as a frame
		hint = "the server does not speak AMQP 0-9-1 on this port: check the port, and use amqp10:// for Artemis or sb:// for Service Bus"
	case isNetwork:
		hint = "check that the server runs and that host and port in the broker's URL are right"
	}
	return dial.Error("rabbitmq", err, hint)
}

// dial tries the hosts in turn. An answer that another node of the cluster would
// give as well ends the round.
func (b *Broker) dial(ctx context.Context) (*link, error) {
	addr, err := b.cfg.address()
	if err != nil {
		return nil, err
	}
	var errs []error
	for ctx, host := range failover.Each(ctx, addr.hosts) {
		l, err := b.dialHost(ctx, addr, host)
		if err == nil {
			return l, nil
		}
		errs = append(errs, err)
		refused, isRefusal := errors.AsType[*amqp.Error](err)
		if isRefusal && (refused.Code == amqp.AccessRefused || refused.Code == amqp.NotAllowed) {
			failover.Leave(host) // its users or its virtual host may be out of date
			break
		}
	}
	return nil, errors.Join(errs...)
}

func (b *Broker) dialHost(ctx context.Context, addr address, host string) (*link, error) {
	d := net.Dialer{Timeout: b.cfg.ConnectTimeout}
	raw, err := d.DialContext(ctx, "tcp", host)
	if err != nil {
		return nil, err
	}
	s := &socket{Conn: &dial.Conn{Conn: raw}}
	stop := context.AfterFunc(ctx, func() { _ = s.Close() })
	conn, err := b.greet(ctx, s, addr, host)
	if !stop() { // ctx has ended, and the socket with it
		err = fmt.Errorf("%s: %w", host, context.Cause(ctx))
	}
	if err != nil {
		_ = s.Close()
		return nil, err
	}
	failover.Resolved(host, raw.RemoteAddr().String())
	l := &link{broker: b, host: host, hasOtherHosts: len(addr.hosts) > 1, conn: conn, wire: s}
	l.maxBody.Store(largestBody)
	if b.cfg.MaxMessageSize > 0 {
		l.maxBody.Store(int64(b.cfg.MaxMessageSize))
	}
	l.blocked.watch(conn)
	return l, nil
}

// greet does the handshakes of TLS and AMQP.
func (b *Broker) greet(ctx context.Context, s *socket, addr address, host string) (*amqp.Connection, error) {
	login := b.cfg.login(addr)
	if err := s.SetDeadline(time.Now().Add(greeting + max(b.cfg.ConnectTimeout, time.Second))); err != nil {
		return nil, err
	}
	var transport net.Conn = s
	if addr.tls {
		name, _, _ := net.SplitHostPort(host) // parseURL has joined them
		cfg, err := endpoint.TLS(b.cfg.TLS).Config(name)
		if err != nil {
			return nil, err
		}
		client := tls.Client(s, cfg)
		if err := client.HandshakeContext(ctx); err != nil {
			return nil, fmt.Errorf("tls: %w", err)
		}
		transport = client
	}
	properties := amqp.NewConnectionProperties()
	properties.SetClientConnectionName(b.cfg.Name)
	conn, err := amqp.Open(transport, amqp.Config{
		SASL:       []amqp.Authentication{login},
		Vhost:      addr.vhost,
		Heartbeat:  b.cfg.Heartbeat,
		Locale:     "en_US",
		FrameSize:  amqp.FrameSizeUnlimited, // the server's own limit holds
		Properties: properties,
	})
	return conn, b.cfg.explainLogin(err)
}

// close says goodbye, so that the server does not warn of a broken connection, and
// cuts the socket of one that does not answer.
func (l *link) close() {
	late := time.AfterFunc(goodbye, func() { _ = l.wire.Close() })
	defer late.Stop()
	_ = l.conn.Close()
}

// trip asks the server something. The client itself waits for the answer for ever,
// and a server may owe it while its heartbeats come: a channel that hangs in a
// queue without a leader does not even answer to its close. So a connection with a
// question that is unanswered for as long as a silent one is believed is replaced.
func (l *link) trip(question func() error) error {
	late := time.AfterFunc(l.broker.cfg.Heartbeat*3/2, l.replace)
	defer late.Stop()
	return question()
}

// replace lets the next call dial another node. Those that run on this connection, which may
// serve other queues well, have as long again to end.
func (l *link) replace() {
	// An alarm blocks all nodes, and each new connection would leave more duplicates behind.
	if l.blocked.err() != nil || l.broker.link.Load() != l {
		return
	}
	failover.Leave(l.host)
	l.broker.link.CompareAndSwap(l, nil)
	go func() {
		select {
		case <-time.After(l.broker.cfg.Heartbeat * 3 / 2):
		case <-l.broker.closed.Done():
		}
		l.close()
	}()
}

// blocked knows whether the server blocks publishers, as it does while its disk or
// memory is short: it does not read what they send.
type blocked struct {
	mu     sync.Mutex
	reason string
	begun  chan struct{} // closed while it does
}

func (s *blocked) watch(conn *amqp.Connection) {
	s.begun = make(chan struct{})
	changes := conn.NotifyBlocked(make(chan amqp.Blocking, 16))
	go func() { // ends with the connection
		for c := range changes {
			s.set(c)
		}
	}()
}

func (s *blocked) set(c amqp.Blocking) {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.reason != ""
	switch {
	case c.Active && !was:
		s.reason = strings.TrimSpace("blocked " + c.Reason)
		close(s.begun)
	case !c.Active && was:
		s.reason = ""
		s.begun = make(chan struct{})
	}
}

func (s *blocked) err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reason == "" {
		return nil
	}
	err := fmt.Errorf("rabbitmq takes no messages: %s", s.reason)
	return relay.Unavailable(relay.Hint(err, "the server is short of memory or disk: see its alarms with rabbitmq-diagnostics alarms"))
}

func (s *blocked) done() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.begun
}

// bind returns a context that ends when the server blocks the connection, because the
// server then answers nothing.
func (s *blocked) bind(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	done := s.done()
	go func() {
		select {
		case <-done:
			cancel(s.err())
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}

// socket is the connection below the client (and below TLS).
//
// It gathers writes: the client flushes each message by itself, which costs a
// system call each, and a call sends hundreds in a row. Between hold and release
// they are gathered.
type socket struct {
	*dial.Conn

	mu    sync.Mutex
	holds int // calls that are sending
	buf   []byte
}

// gathered is how many bytes wait at most.
const gathered = 32 << 10

// Write implements [net.Conn].
func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holds > 0 && len(s.buf)+len(p) <= gathered {
		s.buf = append(s.buf, p...)
		return len(p), nil
	}
	if err := s.flush(); err != nil {
		return 0, err
	}
	return s.Conn.Write(p)
}

// hold begins to gather writes.
func (s *socket) hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holds++
}

// release sends what was gathered. If that fails, what the client took for written
// is lost, and the connection with it.
func (s *socket) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holds--
	if err := s.flush(); err != nil {
		_ = s.Close()
	}
}

func (s *socket) flush() error {
	if len(s.buf) == 0 {
		return nil
	}
	_, err := s.Conn.Write(s.buf)
	s.buf = s.buf[:0]
	return err
}

// cutAfter closes the socket if a write stalls between the end of ctx and the call of stop.
func (s *socket) cutAfter(ctx context.Context) (stop func()) {
	return s.OnStall(ctx, func() { _ = s.Close() })
}
