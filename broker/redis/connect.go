package redis

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"io/fs"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/broker/internal/dial"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/conn/failover"
	"github.com/postrider/postrider/relay"
)

// network finds the servers, and keeps a link to each.
type network struct {
	cfg    Config
	links  links
	router router
	// sentinels is empty without Config.SentinelMaster.
	sentinels sentinels
	// membersLearned is when a cluster last named its nodes.
	membersLearned atomic.Pointer[time.Time]
}

// findHome returns the address of the master, or of any node of a cluster.
func (nw *network) findHome(ctx context.Context) (string, error) {
	// A busy node must not delay a call for other nodes of its cluster.
	if home := nw.router.home(); nw.links.busy(home) {
		return home, nil
	}
	l, err := nw.connect(ctx)
	if err != nil {
		return "", err
	}
	nw.links.give(l)
	return l.addr, nil
}

// connect returns a link to the master, or to any node of a cluster. Its error
// is that of a whole call: nothing has been sent.
func (nw *network) connect(ctx context.Context) (*link, error) {
	if nw.links.closed() {
		return nil, relay.Unavailable(errClosed)
	}
	if ctx.Err() != nil {
		return nil, nw.connectError(ctx, nil, nil)
	}
	home := nw.router.home()
	var failed error
	if home != "" {
		take := nw.take
		if nw.membersAreOld() {
			take = nw.takeMember
		}
		l, err := take(ctx, home)
		if err == nil || ctx.Err() != nil {
			return l, err
		}
		failed = err
	}
	hosts, err := nw.masters(ctx)
	if err != nil {
		return nil, err
	}
	hosts = slices.DeleteFunc(hosts, func(addr string) bool { return addr == home }) // one dial in a call is enough
	for ctx, addr := range failover.Each(ctx, hosts) {
		l, err := nw.takeMember(ctx, addr)
		if err == nil {
			nw.router.settle(addr)
			return l, nil
		}
		failed = err
	}
	return nil, failed
}

// masters are the addresses at which the master may be.
func (nw *network) masters(ctx context.Context) ([]string, error) {
	if nw.cfg.SentinelMaster != "" {
		masters, err := nw.namedMasters(ctx)
		if err != nil {
			return nil, err
		}
		return nw.router.candidates(masters), nil
	}
	a, err := nw.cfg.address()
	if err != nil {
		return nil, nw.connectError(ctx, nil, err)
	}
	return nw.router.candidates(slices.Concat(a.hosts, membersOf(a.hosts).others)), nil
}

// take returns a link to an address for the use of one call.
func (nw *network) take(ctx context.Context, addr string) (*link, error) {
	release := nw.links.reserve(ctx, addr)
	if release == nil {
		return nil, nw.connectError(ctx, nil, nil)
	}
	l := nw.links.use(addr)
	if l == nil {
		var err error
		if l, err = nw.open(ctx, nw.newLink(addr, nw.cfg.db(), nw.cfg.login)); err != nil {
			release()
			nw.lost(ctx, addr)
			return nil, err
		}
	}
	l.release = release
	return l, nil
}

// lost forgets a server that does not answer or is no master any more, unless it
// was the caller who broke off.
func (nw *network) lost(ctx context.Context, addr string) {
	if errors.Is(context.Cause(ctx), context.Canceled) {
		return
	}
	nw.router.lost(addr)
	nw.links.drop(addr)
}

// open connects a new link.
func (nw *network) open(ctx context.Context, l *link) (*link, error) {
	if !nw.links.add(l) {
		l.close()
		return nil, relay.Unavailable(errClosed)
	}
	stop := l.cutAfter(ctx)
	defer stop()
	err := l.client.Ping(ctx).Err()
	if err == nil || l.up.Load() && isAnswer(err) { // it may be that the user may not PING
		return l, nil
	}
	err = nw.connectError(ctx, l, err)
	l.dead.Store(true)
	nw.links.give(l)
	return nil, err
}

// connectError names what is wrong with a connection. No event was sent on it.
func (nw *network) connectError(ctx context.Context, l *link, err error) error {
	if l != nil {
		if refused := l.dialError(); refused != nil {
			err = refused
		}
	}
	if nw.links.closed() {
		return relay.Unavailable(errClosed)
	}
	if ctx.Err() != nil {
		return dial.Error("redis", context.Cause(ctx), "")
	}
	a, _ := nw.cfg.address()
	hint := hintOf(err, a.tls)
	if answer, ok := errors.AsType[goredis.Error](err); ok {
		err = errors.New(reason(answer))
	}
	return relay.Unavailable(dial.Error("redis", err, hint)) // also if the link's own dial was cancelled
}

// hintOf says what to do about a connection's error; secure is with TLS.
func hintOf(err error, secure bool) string {
	if isAnswer(err) {
		if strings.Contains(err.Error(), "AUTH") || strings.Contains(err.Error(), "password") {
			return hintLogin
		}
		return refusalHint(err.Error())
	}
	_, file := errors.AsType[*fs.PathError](err)
	_, authority := errors.AsType[x509.UnknownAuthorityError](err)
	_, name := errors.AsType[x509.HostnameError](err)
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	op, _ := errors.AsType[*net.OpError](err)
	hungUp := errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || op != nil && op.Op == "remote error"
	switch {
	case file:
		return "the relay must be able to read the file"
	case authority:
		return "the server's certificate is of a private authority: name it with tls.ca_file"
	case name:
		return "use a host name in the broker's URL that the server's certificate has; if each node has its own certificate, list every node"
	case plain:
		return "the server does not speak TLS: use redis://"
	case hungUp && secure:
		return "the server hung up: it may want a client's certificate, tls.cert_file"
	case hungUp:
		return "the server hung up: if it wants TLS, use rediss://"
	case secure && errors.Is(err, context.DeadlineExceeded):
		return "check host and port in the broker's URL; if the server does not speak TLS, use redis://"
	}
	return "check that the server runs and that host and port in the broker's URL are right"
}

// isAnswer reports whether an error is the server's own, so that the connection
// is sound.
func isAnswer(err error) bool {
	_, ok := errors.AsType[goredis.Error](err)
	return ok
}

// dial connects to a host:port.
//
// Cluster nodes and sentinels name servers by IP address, while certificates usually
// hold host names. So a server at such an address may also have a certificate for a
// host name of the URL. It is dialed a second time, and verified against that name.
func (c *Config) dial(ctx context.Context, addr string) (net.Conn, error) {
	a, err := c.address()
	if err != nil {
		return nil, err
	}
	if !a.tls {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	host, _, _ := net.SplitHostPort(addr)
	conn, err := c.dialTLS(ctx, addr, host)
	mismatch, ok := errors.AsType[x509.HostnameError](err)
	if !ok || net.ParseIP(host) == nil || slices.Contains(a.hosts, addr) {
		return conn, err
	}
	for _, configured := range a.hosts {
		name, _, _ := net.SplitHostPort(configured)
		if net.ParseIP(name) == nil && mismatch.Certificate.VerifyHostname(name) == nil {
			return c.dialTLS(ctx, addr, name)
		}
	}
	return nil, err
}

// dialTLS connects to a server that must have a certificate for name.
func (c *Config) dialTLS(ctx context.Context, addr, name string) (net.Conn, error) {
	cfg, err := endpoint.TLS(c.TLS).Config(name)
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{Config: cfg}).DialContext(ctx, "tcp", addr)
}
