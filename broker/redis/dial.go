package redis

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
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
	cfg, err := c.tls(name)
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{Config: cfg}).DialContext(ctx, "tcp", addr)
}

func (c *Config) tls(host string) (*tls.Config, error) {
	cfg := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12}
	if c.TLS.CertFile != "" {
		pair, err := tls.LoadX509KeyPair(c.TLS.CertFile, c.TLS.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("tls cert_file: %w", err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	if c.TLS.CAFile != "" {
		pem, err := os.ReadFile(c.TLS.CAFile)
		if err != nil {
			return nil, fmt.Errorf("tls ca_file: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("tls ca_file %s: no certificate in it", c.TLS.CAFile)
		}
	}
	return cfg, nil
}
