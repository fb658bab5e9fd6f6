package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/postrider/postrider/broker/internal/dial"
	"github.com/postrider/postrider/relay"
)

// idle is after what silence a connection is closed: a minute before Kafka does it
// by default.
const idle = 9 * time.Minute

// connect returns the client, and makes it where there is none. That takes no
// connection: the first request does.
func (b *Broker) connect() (*kgo.Client, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil, relay.Unavailable(errClosed)
	}
	if b.client != nil {
		return b.client, nil
	}
	opts, servers, err := b.cfg.client()
	if err != nil {
		return nil, relay.Unavailable(fmt.Errorf("connect to kafka: %w", err))
	}
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(0, 12) // 13 names a topic by an id, which a topic made anew does not keep
	client, err := kgo.NewClient(append(opts,
		kgo.MaxVersions(versions),
		kgo.Dialer(b.dial),
		// Other servers are asked when one does not answer; the relay does the
		// rest.
		kgo.RequestRetries(3),
		kgo.RetryBackoffFn(func(int) time.Duration { return 10 * time.Millisecond }),
	)...)
	if err != nil {
		return nil, relay.Unavailable(fmt.Errorf("connect to kafka: %w", err))
	}
	b.client, b.servers = client, servers
	return client, nil
}

// dial makes a connection, and lets the producers know.
func (b *Broker) dial(ctx context.Context, network, host string) (net.Conn, error) {
	b.producers.dials.Add(1)
	return b.cfg.dialer()(ctx, network, host)
}

// ClientOptions are those of a franz-go client that reaches the same cluster with
// the same login, for consumers and tools.
func (c Config) ClientOptions() ([]kgo.Opt, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	opts, _, err := c.client()
	return opts, err
}

func (c *Config) client() (opts []kgo.Opt, servers []string, err error) {
	addr, err := c.address()
	if err != nil {
		return nil, nil, err
	}
	opts = []kgo.Opt{
		kgo.SeedBrokers(addr.servers...),
		kgo.ClientID(c.Name),
		kgo.Dialer(c.dialer()),
		kgo.ConnIdleTimeout(idle),
		kgo.RequestTimeoutOverhead(c.RequestTimeout),
		kgo.DisableClientMetrics(),
	}
	if login := c.login(addr); login != nil {
		opts = append(opts, kgo.SASL(login))
	}
	return opts, addr.servers, nil
}

// requestLimit returns the size up to which events may share a request.
func (b *Broker) requestLimit() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return min(b.cfg.requestLimit(b.servers), cmp.Or(int(b.foundLimit.Load()), fullRequest), fullRequest)
}

// moveHouse makes the next call begin anew if the URL's file names other servers by
// now. It is asked when those of before do not answer.
func (b *Broker) moveHouse() {
	if b.cfg.URLFile == "" {
		return
	}
	addr, err := b.cfg.address()
	if err != nil {
		return
	}
	b.mu.Lock()
	old := b.client
	if old == nil || slices.Equal(b.servers, addr.servers) {
		b.mu.Unlock()
		return
	}
	b.client = nil
	b.mu.Unlock()
	// It may be another cluster: its topics, limit and producer ids are its own.
	b.topics.forgetAll()
	b.foundLimit.Store(0)
	b.producers.dials.Add(1)
	old.Close()
}

// notConnected marks the failure of a dial or of its TLS handshake.
type notConnected struct{ error }

func (e *notConnected) Unwrap() error { return e.error }

// noCredentials marks the failure to obtain a token or AWS credentials for a login.
type noCredentials struct{ error }

func (e *noCredentials) Unwrap() error { return e.error }

func lacksCredentials(err error) bool {
	_, ok := errors.AsType[*noCredentials](err)
	return ok
}

// beforeSending reports whether a request failed before any of it was sent.
func beforeSending(err error) bool {
	_, dial := errors.AsType[*notConnected](err)
	return dial || loginFailed(err) || lacksCredentials(err)
}

func loginFailed(err error) bool {
	return errors.Is(err, kerr.SaslAuthenticationFailed) || errors.Is(err, kerr.UnsupportedSaslMechanism) || errors.Is(err, kerr.IllegalSaslState)
}

// connectError is for requests that did not get an answer about the events.
func (b *Broker) connectError(ctx context.Context, err error) error {
	if relay.IsUnavailable(err) {
		return err
	}
	if b.isClosed() {
		return relay.Unavailable(errClosed)
	}
	hint := "check tls and sasl of the broker"
	first, eof := errors.AsType[*kgo.ErrFirstReadEOF](err)
	switch _, unreachable := errors.AsType[*notConnected](err); {
	case ctx.Err() != nil:
		err, hint = context.Cause(ctx), ""
	case lacksCredentials(err):
		hint = cmp.Or(relay.HintOf(err), "check the source of the broker's token or AWS credentials")
	case loginFailed(err) && strings.EqualFold(b.cfg.SASL, oauthBearer):
		hint = "check that the cluster accepts OAUTHBEARER, the token's issuer, audience and scope, and sasl_extensions"
	case loginFailed(err) && strings.EqualFold(b.cfg.SASL, "AWS_MSK_IAM"):
		hint = "check that the URL names the cluster's IAM port, and that the AWS identity is allowed kafka-cluster:Connect"
	case loginFailed(err):
		hint = "check sasl, user and password of the broker, and that the user exists for this mechanism"
	case eof:
		err = first
		hint = "the server closes the connection at once: it may want TLS (tls: true) or a login (sasl)"
	case unreachable:
		hint = "check that the server runs, that host and port in the broker's URL are right, and that its advertised.listeners can be reached from here"
		b.moveHouse()
	}
	return dial.Error("kafka", err, hint)
}

// dialer makes connections: TCP, and TLS where it is asked for.
func (c *Config) dialer() func(ctx context.Context, network, host string) (net.Conn, error) {
	dial := c.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	return func(ctx context.Context, network, host string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, c.ConnectTimeout)
		defer cancel()
		conn, err := dial(ctx, network, host)
		if err != nil {
			return nil, &notConnected{err}
		}
		// A closed connection sends nothing more. Else the system would go on for
		// a minute or two, and a call that was given up on a broken network could
		// arrive behind later events of its keys.
		if tcp, ok := conn.(interface{ SetLinger(sec int) error }); ok {
			_ = tcp.SetLinger(0)
		}
		if !c.secure() {
			return conn, nil
		}
		safe, err := c.handshake(ctx, conn, host)
		if err != nil {
			conn.Close() //nolint:errcheck // the handshake's error says more
			return nil, &notConnected{err}
		}
		return safe, nil
	}
}
