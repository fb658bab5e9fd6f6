package nats

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	natsgo "github.com/nats-io/nats.go"

	"github.com/postrider/postrider/internal/conn/connstr"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/text/input"
)

// address is a parsed URL: servers without credentials, which are given to the
// client apart, so that no error text of it can show them.
type address struct {
	servers        []string
	user, password string
	token          string
}

var urlForm = endpoint.Form{Ports: map[string]string{"nats": "", "tls": ""}}

var errURL = errors.New("url: not of the form nats://[user:password@]host[:port][,host…]")

// parseURL never repeats the URL in an error: it may hold a password.
func parseURL(raw string) (address, error) {
	var a address
	if strings.Count(raw, "://") > 1 { // a list of URLs, as nats.go takes it
		list, err := connstr.Broker(raw)
		if err != nil {
			return a, fmt.Errorf("url: %w", err)
		}
		raw = list.URL
	}
	u, ok := urlForm.Parse(raw)
	if !ok {
		return a, errURL
	}
	if password, ok := u.User.Password(); ok {
		a.user, a.password = u.User.Username(), password
	} else {
		a.token = u.User.Username()
	}
	for _, host := range u.Hosts {
		a.servers = append(a.servers, u.Scheme+"://"+host)
	}
	return a, nil
}

// address reads the URL, from its file if there is one.
func (c *Config) address() (address, error) { return endpoint.LoadURL(c.URL, c.URLFile, parseURL) }

// credentials are client options whose secrets are read at each connect, so that
// a rotated secret is used by the next connection, without a restart. A seed's
// public key is the exception of nats.go: it is read when the client starts
// afresh, which it does after the server has refused it twice.
func (c *Config) credentials(a address) ([]natsgo.Option, error) {
	if err := input.CheckSize(cmp.Or(c.CredsFile, c.NkeyFile, c.TokenFile)); err != nil {
		return nil, err
	}
	switch {
	case c.CredsFile != "":
		return []natsgo.Option{natsgo.UserCredentials(c.CredsFile)}, nil
	case c.NkeyFile != "":
		opt, err := natsgo.NkeyOptionFromSeed(c.NkeyFile)
		if err != nil {
			return nil, fmt.Errorf("nkey_file: %w", err)
		}
		return []natsgo.Option{opt}, nil
	case c.TokenFile != "":
		return []natsgo.Option{natsgo.TokenHandler(func() string {
			token, _ := input.ReadSecret(c.TokenFile) // without one the server says what is wrong
			return token
		})}, nil
	case a.token != "":
		return []natsgo.Option{natsgo.TokenHandler(func() string { return c.again(a).token })}, nil
	case a.user != "" || a.password != "":
		return []natsgo.Option{natsgo.UserInfoHandler(func() (string, string) {
			now := c.again(a)
			return now.user, now.password
		})}, nil
	}
	return nil, nil
}

// again reads the URL's file once more, or says what was known.
func (c *Config) again(known address) address {
	if now, err := c.address(); err == nil {
		return now
	}
	return known
}

func (c *Config) tls() []natsgo.Option {
	var cert natsgo.TLSCertHandler
	var roots natsgo.RootCAsHandler
	if c.TLS.CertFile != "" {
		cert = endpoint.TLS(c.TLS).Certificate
	}
	if c.TLS.CAFile != "" {
		roots = endpoint.TLS(c.TLS).Roots
	}
	if cert == nil && roots == nil {
		return nil
	}
	return []natsgo.Option{natsgo.ClientTLSConfig(cert, roots)}
}
