package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/postrider/postrider/internal/endpoint"
)

// address is a parsed URL.
type address struct {
	servers        []string
	user, password string
}

var urlForm = endpoint.Form{Ports: map[string]string{"kafka": "9092"}}

var errURL = errors.New("url: not of the form kafka://[user:password@]host[:port][,host…]")

// parseURL never repeats the URL in an error: it may hold a password.
func parseURL(raw string) (address, error) {
	u, ok := urlForm.Parse(raw)
	if !ok {
		return address{}, errURL
	}
	password, _ := u.User.Password()
	return address{servers: u.Hosts, user: u.User.Username(), password: password}, nil
}

// address reads the URL, from its file if there is one.
func (c *Config) address() (address, error) { return endpoint.LoadURL(c.URL, c.URLFile, parseURL) }

// logins are the mechanisms by name. Each asks for what it needs at every login, so
// that a rotated secret is used by the next connection.
var logins = map[string]func(*Config) sasl.Mechanism{
	"PLAIN": func(c *Config) sasl.Mechanism {
		return plain.Plain(func(context.Context) (plain.Auth, error) {
			a, err := c.address()
			return plain.Auth{User: a.user, Pass: a.password}, err
		})
	},
	"SCRAM-SHA-256": func(c *Config) sasl.Mechanism { return scram.Sha256(c.scram) },
	"SCRAM-SHA-512": func(c *Config) sasl.Mechanism { return scram.Sha512(c.scram) },
	oauthBearer:     func(c *Config) sasl.Mechanism { return oauth.Oauth(c.oauth) },
	"AWS_MSK_IAM":   func(c *Config) sasl.Mechanism { return aws.ManagedStreamingIAM(c.aws) },
}

func (c *Config) scram(context.Context) (scram.Auth, error) {
	a, err := c.address()
	return scram.Auth{User: a.user, Pass: a.password}, err
}

// login returns how to log in, or nil.
func (c *Config) login(a address) sasl.Mechanism {
	switch {
	case c.Login != nil:
		return c.Login
	case c.SASL != "":
		return logins[strings.ToUpper(c.SASL)](c)
	case a.user != "":
		return logins["PLAIN"](c)
	}
	return nil
}

func (t TLS) files() endpoint.TLS {
	return endpoint.TLS{CAFile: t.CAFile, CertFile: t.CertFile, KeyFile: t.KeyFile}
}

func (c *Config) secure() bool { return c.TLS != TLS{} }

func (c *Config) handshake(ctx context.Context, conn net.Conn, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	cfg, err := c.TLS.files().Config(host)
	if err != nil {
		return nil, err
	}
	safe := tls.Client(conn, cfg)
	return safe, safe.HandshakeContext(ctx)
}
