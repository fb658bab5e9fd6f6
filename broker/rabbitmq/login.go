package rabbitmq

import (
	"errors"
	"fmt"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/relay"
)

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
	if addr, err := parseURL(c.URL); err == nil { // a URL from a file is checked when it is read
		_, err = c.login(addr)
		return err
	}
	return nil
}

// login returns the mechanism for a connection to an address.
func (c *Config) login(addr address) (amqp.Authentication, error) {
	switch {
	case !c.external():
		return &amqp.PlainAuth{Username: addr.user, Password: addr.password}, nil
	case !addr.tls:
		return nil, errors.New("sasl EXTERNAL: needs a URL that begins with amqps://")
	}
	return &amqp.ExternalAuth{}, nil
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
