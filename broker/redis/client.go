package redis

import (
	"context"
	"net"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/postrider/postrider/internal/conn/failover"
)

// Connect returns a client of the master that holds a stream, for package consumer/redis.
// It finds the master and logs in as a Broker does, and needs the privilege XACK. The client
// stays with that server, so close it and connect again after an error. Only the deadline
// of its context limits a command.
func (c Config) Connect(ctx context.Context, stream string) (*goredis.Client, error) {
	b, err := New(c)
	if err != nil {
		return nil, err
	}
	defer b.links.close()
	hosts, err := b.masters(ctx)
	if err != nil {
		return nil, err
	}
	var asked, owner string
	for ctx, addr := range failover.Each(ctx, hosts) {
		asked = addr
		owner, err = streamOwner(ctx, b, addr, stream)
		if err == nil {
			break
		}
	}
	if err == nil && owner != asked { // a cluster names a dead node until it has replaced it
		owner, err = streamOwner(ctx, b, owner, stream)
	}
	if err != nil {
		failover.Leave(asked)
		return nil, err
	}
	return b.cfg.pooledClient(owner), nil
}

// streamOwner returns addr if that server takes writes to the stream, or the address of
// the cluster node that it redirects to.
func streamOwner(ctx context.Context, b *Broker, addr, stream string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*b.cfg.ConnectTimeout) // to connect and to ask
	defer cancel()
	l, err := b.takeMember(ctx, addr)
	if err != nil {
		return "", err
	}
	defer b.links.give(l)
	defer l.cutAfter(ctx)()
	// This write changes nothing, because no entry has that id.
	err = l.client.XAck(ctx, stream, "", "0-0").Err()
	if owner, ok := goredis.IsMovedError(err); ok {
		return l.sibling(owner), nil
	}
	if err != nil && !goredis.HasErrorPrefix(err, "NOPERM") { // the caller knows which privileges it needs
		return "", b.connectError(ctx, l, err)
	}
	return addr, nil
}

// pooledClient returns a client of one server for concurrent use.
func (c *Config) pooledClient(addr string) *goredis.Client {
	return goredis.NewClient(&goredis.Options{
		Addr: addr, DB: c.db(), CredentialsProviderContext: c.login, AuthEmptyPassword: true,
		Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := c.dial(ctx, addr)
			if err != nil {
				conn = broken{err} // see link.dial
			}
			return conn, nil
		},
		OnConnect:  func(ctx context.Context, conn *goredis.Conn) error { return new(link).greet(ctx, conn, c.Name) },
		MaxRetries: -1, DialerRetries: 1, DialTimeout: c.ConnectTimeout,
		ReadTimeout: -1, WriteTimeout: -1, ContextTimeoutEnabled: true,
		PoolSize: 16, PipelinePoolSize: -1, ConnMaxIdleTime: time.Minute,
		Protocol: 2, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
}
