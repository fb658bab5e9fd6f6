package amqp10

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/postrider/postrider/broker/internal/options"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
)

// Config is how to reach a server. The zero value of each field but URL is a documented
// default.
type Config struct {
	// URL is amqp10://[user:password@]host[:port][,host2[:port]…][/vhost], or amqp10s://… for
	// TLS. Several hosts are tried in turn, and only RabbitMQ has a vhost. For Service Bus it is
	// a connection string, or sb://NAMESPACE.servicebus.windows.net together with Token.
	URL string
	// URLFile holds the URL instead. It is read again for each new connection and token.
	URLFile string
	// PasswordFile holds the password, or the key of a Service Bus policy. It is read again for
	// each new connection and token.
	PasswordFile string
	// Token returns an Entra ID access token for the scope
	// "https://servicebus.azure.net//.default". It is used if a Service Bus URL has no
	// credentials. It is called for each link and before a token expires, so it should cache.
	Token func(ctx context.Context) (token string, expires time.Time, err error)
	// SASL is the login mechanism. "PLAIN" sends user and password, and is anonymous without a
	// user. "EXTERNAL" logs in with the client certificate of TLS. Default PLAIN.
	SASL string
	// TLS is needed for a private authority or a client certificate.
	TLS TLS
	// Name is shown in RabbitMQ's list of connections. Default "postrider".
	Name string
	// MaxPending is the maximum number of unsettled events in one batch. Default 1,000.
	MaxPending int
	// ConnectTimeout is the time limit for connecting to one host, and for the answer to each
	// request other than a message, such as opening a link. Default 10s.
	ConnectTimeout time.Duration
	// AcceptDrops also sends events to a queue of RabbitMQ that is not durable.
	// Default false: they wait in the outbox.
	AcceptDrops bool
}

// TLS names PEM files. They are read again for each new connection.
type TLS struct {
	// CAFile is the authority that signed the server's certificate. Default:
	// those of the system.
	CAFile string
	// CertFile and KeyFile are the client's certificate. Default: none.
	CertFile, KeyFile string
}

func (c Config) withDefaults() Config {
	options.Default(&c.MaxPending, 1000)
	return c
}

func (c Config) settings() amqp10conn.Settings {
	return amqp10conn.Settings{
		URL: c.URL, URLFile: c.URLFile, PasswordFile: c.PasswordFile, Token: c.Token, SASL: c.SASL,
		TLS: endpoint.TLS(c.TLS), Name: c.Name, Timeout: c.ConnectTimeout,
	}
}

func (c Config) validate() error {
	err := c.settings().Check()
	if c.MaxPending < 0 {
		err = errors.Join(err, errors.New("max_pending: negative"))
	}
	if err != nil {
		return fmt.Errorf("amqp10 broker: %w", err)
	}
	return nil
}

// options are those of a configuration file and of a URL's query, by name.
func (c *Config) options() options.Set {
	return options.Set{
		"accept_drops":    options.Bool(&c.AcceptDrops),
		"password_file":   options.Text(&c.PasswordFile),
		"sasl":            options.Text(&c.SASL),
		"name":            options.Text(&c.Name),
		"max_pending":     options.Number(&c.MaxPending),
		"connect_timeout": options.Duration(&c.ConnectTimeout),
	}
}

// Options returns the names of the options that Parse knows.
func Options() []string { return new(Config).options().Names() }

// Parse makes a Config from a URL or a connection string, which may be followed by options
// ("amqp10://localhost?max_pending=100"), and from options by name. Those given in both are
// taken from options. All mistakes are reported at once.
func Parse(rawURL string, options map[string]string) (Config, error) {
	base, query, _ := strings.Cut(rawURL, "?")
	c := Config{URL: base}
	err := c.options().Read("amqp10 broker", query, options)
	return c, err
}
