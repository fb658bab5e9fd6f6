package rabbitmq

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/relay"
)

// address is a parsed URL. User and password are given to the client apart, so
// that no error text of it can show them.
type address struct {
	hosts          []string // host:port
	tls            bool
	user, password string
	vhost          string
}

var urlForm = endpoint.Form{Ports: map[string]string{"amqp": "5672", "amqps": "5671"}, Path: true}

var errURL = errors.New("url: not of the form amqp://[user:password@]host[:port][,host…][/vhost]")

// parseURL never repeats the URL in an error: it may hold a password.
func (c *Config) parseURL(raw string) (address, error) {
	u, ok := urlForm.Parse(raw)
	vhost, err := url.PathUnescape(u.Path)
	if !ok || err != nil || strings.Contains(u.Path, "/") {
		return address{}, errURL
	}
	a := address{hosts: u.Hosts, tls: u.Scheme == "amqps", user: "guest", password: "guest", vhost: cmp.Or(vhost, "/")}
	if u.User != nil {
		a.user = u.User.Username()
		a.password, _ = u.User.Password()
	}
	return a, endpoint.TLS(c.TLS).RefusePlain(a.tls, "tls", "amqps")
}

// address reads the URL and the password, from their files if there are any.
func (c *Config) address() (address, error) {
	a, err := endpoint.LoadURL(c.URL, c.URLFile, c.parseURL)
	if err == nil {
		a.password, err = endpoint.Secret("password_file", c.PasswordFile, a.password)
	}
	return a, err
}

// The SASL mechanisms of Config.SASL.
const (
	saslPlain    = "PLAIN"
	saslExternal = "EXTERNAL"
)

func (c *Config) external() bool { return strings.EqualFold(c.SASL, saslExternal) }

// validateLogin checks the mechanism, and the settings that it needs or excludes.
func (c *Config) validateLogin() error {
	switch {
	case strings.EqualFold(c.SASL, saslPlain):
		return nil
	case !c.external():
		return fmt.Errorf("sasl %q: neither PLAIN nor EXTERNAL", c.SASL)
	case c.TLS.CertFile == "":
		return errors.New("sasl EXTERNAL: needs a client certificate in tls.cert_file and tls.key_file")
	case c.PasswordFile != "":
		return errors.New("sasl EXTERNAL: uses no password, remove password_file")
	}
	return nil
}

// login returns the mechanism for a connection to an address.
func (c *Config) login(addr address) amqp.Authentication {
	if c.external() {
		return &amqp.ExternalAuth{}
	}
	return &amqp.PlainAuth{Username: addr.user, Password: addr.password}
}

// explainLogin adds a hint to a failed handshake for which user and password are not the cause.
func (c *Config) explainLogin(err error) error {
	refused, ok := errors.AsType[*amqp.Error](err)
	switch {
	case !ok || refused.Code != amqp.AccessRefused:
		return err
	case errors.Is(err, amqp.ErrSASL) && c.external():
		return relay.Hint(err, "enable the server's plugin rabbitmq_auth_mechanism_ssl and add EXTERNAL to its auth_mechanisms")
	case errors.Is(err, amqp.ErrSASL):
		return relay.Hint(err, "the server does not offer the mechanism PLAIN; to log in with a client certificate, set the option sasl to EXTERNAL")
	case c.external():
		return relay.Hint(err, "create a user with the name that the server takes from the client certificate (see its ssl_cert_login_from)")
	}
	return err
}
