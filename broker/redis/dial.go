package redis

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"slices"

	"github.com/postrider/postrider/internal/endpoint"
)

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
