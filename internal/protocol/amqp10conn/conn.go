// Package amqp10conn is the AMQP 1.0 connection that broker/amqp10 and consumer/amqp10 share.
// It logs in, keeps Service Bus's tokens valid, and knows how the servers differ in their
// addresses and management requests.
//
// # Time limits
//
// The client library does not recover from a request that was cancelled halfway: the session
// keeps a link or a delivery number that the server never heard of. So no request takes a
// caller's context. [Conn.Do] gives each one a fixed time, and aborts the connection if the
// server has not answered by then. That also replaces a connection that has gone silent.
package amqp10conn

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/internal/conn/failover"
	"github.com/postrider/postrider/internal/contract/errclass"
)

// Server is a kind of server.
type Server int

// The servers that need special treatment, and all others.
const (
	Other Server = iota
	Artemis
	RabbitMQ
	ServiceBus
)

// idleTimeout is how long a server may send nothing at all. The library asks for a heartbeat
// at half of it.
const idleTimeout = 30 * time.Second

// Conn is a connection. It is safe for concurrent use.
type Conn struct {
	// Server is what answered.
	Server Server

	amqp     *amqp.Conn
	host     string
	socket   net.Conn
	settings Settings
	target   target
	claims   claims
	nodes    nodes
}

// Dial connects to the first host of the URL that accepts the login.
func Dial(ctx context.Context, s Settings) (*Conn, error) {
	s.Timeout = cmp.Or(s.Timeout, defaultTimeout)
	t, err := s.load()
	if err != nil {
		return nil, err
	}
	var errs []error
	for ctx, host := range failover.Each(ctx, t.hosts) {
		c := &Conn{host: host, settings: s, target: t}
		err := c.open(ctx, host)
		if err == nil {
			return c, nil
		}
		errs = append(errs, err)
	}
	err = errors.Join(errs...)
	return nil, errclass.Hint(err, dialHint(err))
}

func (c *Conn) open(ctx context.Context, host string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, c.settings.Timeout)
	defer cancel()
	name, port := c.target.hostPort(host)
	var secure *tls.Config
	if c.target.tls {
		if secure, err = c.settings.TLS.Config(name); err != nil {
			return err
		}
	}
	if c.socket, err = new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(name, port)); err != nil {
		return err
	}
	stream := c.socket
	if secure != nil {
		stream = tls.Client(c.socket, secure)
	}
	if c.target.vhost != "" {
		name = "vhost:" + c.target.vhost // RabbitMQ's convention
	}
	c.amqp, err = amqp.NewConn(ctx, stream, &amqp.ConnOptions{
		HostName: name, SASLType: c.login(), IdleTimeout: idleTimeout,
		Properties: map[string]any{"product": "postrider", "connection_name": cmp.Or(c.settings.Name, "postrider")},
	})
	if err != nil {
		c.Abort()
		return fmt.Errorf("%s: %w", host, err)
	}
	product, _ := c.amqp.Properties()["product"].(string)
	switch product = strings.ToLower(product); {
	case c.target.serviceBus:
		c.Server = ServiceBus
	case strings.Contains(product, "rabbitmq"):
		c.Server = RabbitMQ
		// Before version 4, a plugin accepted messages that reached no queue.
		if version, _ := c.amqp.Properties()["version"].(string); strings.HasPrefix(version, "3.") {
			c.Close()
			return errOldRabbitMQ
		}
	case strings.Contains(product, "artemis"):
		c.Server = Artemis
	}
	return nil
}

var errOldRabbitMQ = errors.New("the server is RabbitMQ 3, and AMQP 1.0 needs RabbitMQ 4")

func (c *Conn) login() amqp.SASLType {
	switch {
	case c.settings.external():
		return amqp.SASLTypeExternal("")
	case c.target.serviceBus || c.target.user == "": // Service Bus gets tokens later
		return amqp.SASLTypeAnonymous()
	}
	return amqp.SASLTypePlain(c.target.user, c.target.password)
}

// dialHint goes by the text of an error, because the library has no types for these.
func dialHint(err error) string {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch text := err.Error(); {
	case untrusted:
		return "give the authority that signed the server's certificate as tls.ca_file"
	case errors.Is(err, errOldRabbitMQ):
		return "use amqp:// for this server"
	case strings.Contains(text, "SASL") || strings.Contains(text, "auth mechanism"):
		return "check the user, the password and the option sasl"
	}
	return "check the host and the port, and that the server accepts AMQP 1.0 there (amqp10s:// is TLS)"
}

// Entity is [Settings.Entity] for the URL of this connection.
func (c *Conn) Entity() string { return c.target.entity }

// Done is closed when the connection has ended.
func (c *Conn) Done() <-chan struct{} { return c.amqp.Done() }

// Ended reports whether the connection has ended.
func (c *Conn) Ended() bool {
	select {
	case <-c.Done():
		return true
	default:
		return false
	}
}

// Leave makes the next Dial begin with another host.
func (c *Conn) Leave() { failover.Leave(c.host) }

// HasOtherHosts reports whether the URL lists several hosts.
func (c *Conn) HasOtherHosts() bool { return len(c.target.hosts) > 1 }

// Timeout returns the time limit of a request.
func (c *Conn) Timeout() time.Duration { return c.settings.Timeout }

// Abort closes the socket, which ends every call on the connection. It does not wait.
func (c *Conn) Abort() { _ = c.socket.Close() }

// Close says goodbye to the server, unless that would block.
func (c *Conn) Close() {
	blocked := time.AfterFunc(100*time.Millisecond, c.Abort)
	defer blocked.Stop()
	_ = c.amqp.Close() // its error is only a diagnosis
}

// Do runs a request. If that takes longer than the timeout, it aborts the connection.
func (c *Conn) Do(request func(ctx context.Context) error) error { return c.doWithin(0, request) }

// doWithin is Do for a request that the server may leave unanswered for wait.
func (c *Conn) doWithin(wait time.Duration, request func(ctx context.Context) error) error {
	limit := wait + c.settings.Timeout
	late := time.AfterFunc(limit, c.Abort)
	err := request(context.Background())
	if !late.Stop() {
		return fmt.Errorf("no answer from the server within %s", limit)
	}
	return err
}

// Session begins a session.
func (c *Conn) Session() (s *amqp.Session, err error) {
	err = c.Do(func(ctx context.Context) error {
		s, err = c.amqp.NewSession(ctx, nil)
		return err
	})
	return s, err
}

// Sender is a link that sends to one address, in a session of its own. A server that ends the
// session, or closes its window, therefore stops no other link.
type Sender struct {
	*amqp.Sender
	conn    *Conn
	session *amqp.Session
	discard sync.Once
}

// NewSender attaches a link to a destination, which is written as for [Conn.Address].
func (c *Conn) NewSender(destination string) (*Sender, error) {
	address, err := c.Address(destination)
	if err != nil {
		return nil, err
	}
	if err := c.Authorize(address.Name); err != nil {
		return nil, err
	}
	s := &Sender{conn: c}
	if s.session, err = c.Session(); err != nil {
		return nil, err
	}
	err = c.Do(func(ctx context.Context) error {
		s.Sender, err = s.session.NewSender(ctx, address.Name, &amqp.SenderOptions{
			TargetCapabilities: address.Capabilities, SettlementMode: amqp.SenderSettleModeMixed.Ptr(),
		})
		return err
	})
	if err != nil {
		_ = c.Do(s.session.Close)
		return nil, err
	}
	return s, nil
}

// Discard ends the link with its session, which ends the calls on it.
func (s *Sender) Discard() {
	s.discard.Do(func() {
		_ = s.conn.Do(s.session.Close)
		_ = s.conn.Do(s.Sender.Close) // a cancelled send can still be waiting for this
	})
}

// NewReceiver attaches a link that receives from a queue, and gives it no credit. The server
// may take wait to answer. The caller must have called [Conn.Authorize].
func (c *Conn) NewReceiver(session *amqp.Session, queue Address, wait time.Duration, o amqp.ReceiverOptions) (r *amqp.Receiver, err error) {
	o.Credit, o.SourceCapabilities = -1, queue.Capabilities
	if c.Server == ServiceBus {
		o.SettlementMode = amqp.ReceiverSettleModeSecond.Ptr() // it confirms each acknowledgement
	} else {
		o.RequestedSenderSettleMode = amqp.SenderSettleModeUnsettled.Ptr()
	}
	err = c.doWithin(wait, func(ctx context.Context) error {
		r, err = session.NewReceiver(ctx, queue.Name, &o)
		return err
	})
	return r, err
}
