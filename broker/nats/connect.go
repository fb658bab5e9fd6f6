package nats

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"time"

	natsgo "github.com/nats-io/nats.go"

	"github.com/postrider/postrider/broker/internal/dial"
	"github.com/postrider/postrider/relay"
)

// link is one client of nats.go with its inbox. It reconnects by itself; it is
// replaced only when nats.go gives it up, which it does when a server refuses
// the same credentials twice, or when it may not hear its acks.
type link struct {
	nc   *natsgo.Conn
	acks acks
	// up is false from the loss of a connection until the next one stands.
	up atomic.Bool
	// why is the last error of the connection, for those who find it down.
	why atomic.Pointer[error]
	// wire is the socket of the moment.
	wire     atomic.Pointer[dial.Conn]
	requests requests
	cancel   context.CancelFunc // ends dials and closes the socket
}

// connect returns the link, and dials if there is none. Only one call dials at a
// time, and the others wait until it is done or their context ends. If the dial
// succeeds, they use its link. If it fails, its error is not shared: the next
// waiting call dials again.
func (b *Broker) connect(ctx context.Context) (*link, error) {
	if b.closed.Raised() {
		return nil, relay.Unavailable(errClosed)
	}
	if l := b.link.Load(); l != nil {
		return l, l.state()
	}
	if ctx.Err() != nil {
		return nil, b.connectError(ctx, context.Cause(ctx))
	}
	select {
	case b.dialing <- struct{}{}:
		defer func() { <-b.dialing }()
	case <-b.closed.Done():
		return nil, relay.Unavailable(errClosed)
	case <-ctx.Done():
		return nil, b.connectError(ctx, context.Cause(ctx))
	}
	if l := b.link.Load(); l != nil {
		return l, l.state()
	}
	l, err := b.dial(ctx)
	if err != nil {
		return nil, b.connectError(ctx, err)
	}
	b.link.Store(l)
	if l.nc.IsClosed() { // its handler may have run before the link was there
		b.link.CompareAndSwap(l, nil)
	}
	if b.closed.Raised() { // Close may have looked before the link was there
		l.close()
		return nil, relay.Unavailable(errClosed)
	}
	return l, l.state()
}

func (l *link) state() error {
	if l.up.Load() {
		return nil
	}
	err := errors.New("connect to nats: connection lost")
	if why := l.why.Load(); why != nil {
		err = fmt.Errorf("connect to nats: connection lost: %w", *why)
	}
	return relay.Unavailable(err)
}

func (b *Broker) connectError(ctx context.Context, err error) error {
	hint := ""
	switch {
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case errors.Is(err, natsgo.ErrAuthorization), errors.Is(err, natsgo.ErrAuthExpired), errors.Is(err, natsgo.ErrAuthRevoked):
		hint = "check user, password, token, creds_file or nkey_file of the broker"
	case errors.Is(err, natsgo.ErrSecureConnRequired):
		hint = "the server wants TLS: use tls://, and tls.ca_file for a private authority"
	case errors.Is(err, natsgo.ErrNoServers):
		hint = "check that the server runs and that host and port in the broker's URL are right"
	}
	return dial.Error("nats", err, hint)
}

// Connect makes a plain client of the configured server with the same login and
// TLS as a Broker, for who looks at streams beside one. The caller closes it.
func (c Config) Connect() (*natsgo.Conn, error) { return c.ConnectWith() }

// ConnectWith is Connect with further options of the client library.
func (c Config) ConnectWith(further ...natsgo.Option) (*natsgo.Conn, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	return c.connect(further)
}

// connect applies the settings that all clients share. c must have its defaults.
func (c *Config) connect(further []natsgo.Option) (*natsgo.Conn, error) {
	addr, err := c.address()
	if err != nil {
		return nil, err
	}
	secrets, err := c.credentials(addr)
	if err != nil {
		return nil, err
	}
	opts := []natsgo.Option{natsgo.Name(c.Name), natsgo.Timeout(c.ConnectTimeout), natsgo.CustomInboxPrefix(c.InboxPrefix), natsgo.PingInterval(c.PingInterval)}
	opts = append(opts, further...)
	return natsgo.Connect(strings.Join(addr.servers, ","), append(append(opts, secrets...), c.tls()...)...)
}

// dial makes a client. ctx bounds the dial only.
func (b *Broker) dial(ctx context.Context) (*link, error) {
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	l := &link{cancel: cancel, acks: acks{calls: make(map[uint64]*call)}}
	opts := []natsgo.Option{
		natsgo.SetCustomDialer(b.countingEpochs(l.dialer(life, b.cfg.ConnectTimeout))),
		natsgo.SkipHostLookup(), // the dialer looks up, within its context
		natsgo.MaxPingsOutstanding(2),
		natsgo.MaxReconnects(-1),
		natsgo.CustomReconnectDelay(reconnectDelay),
		// While there is no connection a publish fails at once: what is kept
		// for the next one would be sent after its call has given it up.
		natsgo.ReconnectBufSize(-1),
		natsgo.DisconnectErrHandler(func(_ *natsgo.Conn, err error) { l.lost(b, err) }),
		natsgo.ReconnectHandler(func(*natsgo.Conn) { l.up.Store(true) }),
		natsgo.ErrorHandler(func(nc *natsgo.Conn, _ *natsgo.Subscription, err error) { l.refused(b, nc, err) }),
		natsgo.ClosedHandler(func(*natsgo.Conn) { l.gone(b) }),
	}

	stop := context.AfterFunc(ctx, cancel)
	nc, err := b.cfg.connect(opts)
	if err != nil {
		stop()
		cancel()
		return nil, err
	}
	if !stop() { // ctx ended at the last moment, and the socket with it
		nc.Close()
		return nil, context.Cause(ctx)
	}
	l.nc = nc
	l.acks.batcher = batcher{link: l, policy: newBatchPolicy(life, b, l), slots: b.slots}
	l.acks.inbox = nc.NewInbox()
	sub, err := nc.Subscribe(l.acks.inbox+".*", func(msg *natsgo.Msg) { l.acks.handle(b, l, msg) })
	if err == nil {
		// By default a client drops what it does not read quickly enough.
		err = sub.SetPendingLimits(-1, -1)
	}
	if err == nil {
		err = b.flush(ctx, nc)
	}
	if refusal := nc.LastError(); errors.Is(refusal, natsgo.ErrPermissionViolation) {
		err = relay.Hint(natsgo.ErrPermissionViolation, b.inboxHint())
	}
	if err == nil {
		err = b.streams.createConfigured(ctx, b, l)
	}
	if err != nil {
		l.close()
		return nil, err
	}
	l.up.Store(nc.IsConnected())
	return l, nil
}

// flush returns when the server has taken or refused the subscription to the acks.
// Unnoticed, a refusal would let every event be stored, time out, and be sent again.
func (b *Broker) flush(ctx context.Context, nc *natsgo.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, b.cfg.ConnectTimeout)
	defer cancel()
	return nc.FlushWithContext(ctx)
}

func (b *Broker) inboxHint() string {
	return fmt.Sprintf("allow the broker's user to subscribe to %q, or set inbox_prefix", b.cfg.InboxPrefix+".>")
}

// reconnectDelay is the pause before a client's n-th round over all servers:
// 100 ms, doubling up to 5 s, of which a random half is left out, so that the
// clients of a restarted server do not come back in one instant.
func reconnectDelay(n int) time.Duration {
	d := min(100*time.Millisecond<<min(n, 10), 5*time.Second)
	return d/2 + rand.N(d/2)
}

// lost is called when a connection broke. Nothing that waits for an ack will get
// one: the server may or may not have stored it.
func (l *link) lost(b *Broker, err error) {
	if err == nil {
		err = natsgo.ErrConnectionClosed
	}
	l.up.Store(false)
	l.why.Store(&err)
	l.acks.forgetServer()
	l.acks.fail(b, l, func(*relay.Event) bool { return true }, func(e *relay.Event) error {
		return fmt.Errorf("publish to nats, topic %q: connection lost before the ack: %w", e.Topic, err)
	})
}

// refused is called for what the server says apart from any reply. A publish
// without permission gets no other answer.
func (l *link) refused(b *Broker, nc *natsgo.Conn, err error) {
	if !errors.Is(err, natsgo.ErrPermissionViolation) {
		l.why.Store(&err)
		return
	}
	text := err.Error()
	subject := firstQuoted(text)
	l.requests.deny(subject)
	match := func(e *relay.Event) bool { return strings.EqualFold(e.Destination, subject) }
	hint := "allow the broker's user to publish the topic's subjects"
	if strings.Contains(strings.ToLower(text), "for subscription") {
		match = func(*relay.Event) bool { return true }
		hint = b.inboxHint()
		// The subscription does not come back with the right: the next call dials anew.
		b.link.CompareAndSwap(l, nil)
		defer nc.Close()
	}
	l.acks.fail(b, l, match, func(e *relay.Event) error {
		err := fmt.Errorf("publish to nats, topic %q: %w", e.Topic, natsgo.ErrPermissionViolation)
		return relay.Unavailable(relay.Hint(err, hint))
	})
}

// gone is called when nats.go gives a client up; the next call makes a new one.
func (l *link) gone(b *Broker) {
	l.up.Store(false)
	b.link.CompareAndSwap(l, nil)
	l.cancel()
}

// leave makes nats.go go on to the next of the servers that the URL or the cluster has named, unless
// it has replaced the socket already. It may wait for the client's lock.
func (l *link) leave(socket *dial.Conn) {
	if len(l.nc.Servers()) > 1 {
		_ = socket.Close()
	}
}

// close cuts the socket first: nats.go closes under a lock that a blocked write
// may hold.
func (l *link) close() {
	l.up.Store(false)
	l.cancel()
	l.nc.Close()
}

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
