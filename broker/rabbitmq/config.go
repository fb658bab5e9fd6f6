package rabbitmq

import (
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/internal/options"
	"github.com/postrider/postrider/internal/conn/endpoint"
)

// Config is how to reach a server and what to expect of it. The zero value of
// each field but URL is a documented default.
type Config struct {
	// URL is amqp://[user:password@]host[:port][,host2[:port]…][/vhost], or
	// amqps://… for TLS. Several hosts are nodes of one cluster, tried in turn.
	// Without a user it is guest, without a vhost "/".
	URL string
	// URLFile holds the URL instead. It is read again for each new connection.
	URLFile string
	// PasswordFile holds the password alone. It is read again for each new
	// connection.
	PasswordFile string
	// TLS is needed for a private authority or a client certificate. It requires amqps://.
	TLS TLS
	// Name is shown in the server's list of connections. Default "postrider".
	Name string
	// MaxPending is the maximum number of unconfirmed events in one batch. Default 4,000.
	MaxPending int
	// MaxMessageSize is the server's max_message_size in bytes. Larger events fail without
	// being sent. Default 0: the limit is learned by exceeding it, which closes the channel
	// and can duplicate the other unconfirmed events.
	MaxMessageSize int
	// ConnectTimeout is the time limit for the TCP connection to one host. TLS and the login
	// may take as long again, plus 2.5s. Default 2s.
	ConnectTimeout time.Duration
	// Heartbeat is the heartbeat interval in whole seconds. The connection is replaced if it
	// is silent, or leaves a request unanswered, for 1.5 intervals. Default 10s.
	Heartbeat time.Duration
	// CreateQueue creates up to 64 missing queues that destinations name, as durable queues
	// with a single active consumer. It alters no queue and creates no exchange or binding.
	CreateQueue bool
	// QueueType is the type of created queues: "quorum" or "classic". Default quorum.
	QueueType string
	// SASL is the login mechanism. "PLAIN" sends user and password. "EXTERNAL" logs in
	// with the client certificate of TLS, and ignores a user in the URL. Default PLAIN.
	SASL string
	// AcceptDrops also sends events to a queue that is not durable.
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
	options.Default(&c.Name, "postrider")
	options.Default(&c.MaxPending, 4000)
	options.Default(&c.ConnectTimeout, 2*time.Second)
	options.Default(&c.Heartbeat, 10*time.Second)
	options.Default(&c.QueueType, amqp.QueueTypeQuorum)
	options.Default(&c.SASL, saslPlain)
	return c
}

func (c Config) validate() error {
	problems := options.Problems{Broker: "rabbitmq broker"}
	problems.Add(endpoint.CheckURL(c.URL, c.URLFile, c.parseURL))
	problems.Add(endpoint.TLS(c.TLS).Check())
	problems.Add(c.validateLogin())
	if c.MaxPending < 0 || c.MaxMessageSize < 0 || c.ConnectTimeout < 0 {
		problems.Addf("negative number or duration")
	}
	if c.Heartbeat < time.Second {
		problems.Addf("heartbeat: less than a second")
	}
	if c.QueueType != amqp.QueueTypeQuorum && c.QueueType != amqp.QueueTypeClassic {
		problems.Addf("queue_type %q: neither quorum nor classic", c.QueueType)
	}
	return problems.Err()
}

// options are those of a configuration file and of a URL's query, by name.
func (c *Config) options() options.Set {
	return options.Set{
		"accept_drops":     options.Bool(&c.AcceptDrops),
		"password_file":    options.Text(&c.PasswordFile),
		"sasl":             options.Text(&c.SASL),
		"name":             options.Text(&c.Name),
		"max_pending":      options.Number(&c.MaxPending),
		"max_message_size": options.Number(&c.MaxMessageSize),
		"connect_timeout":  options.Duration(&c.ConnectTimeout),
		"heartbeat":        options.Duration(&c.Heartbeat),
		"create_queue":     options.Bool(&c.CreateQueue),
		"queue_type":       options.Text(&c.QueueType),
	}
}

// Options returns the names of the options that Parse knows.
func Options() []string { return new(Config).options().Names() }

// Parse makes a Config from a URL, which may carry options in its query
// ("amqp://localhost?create_queue=true"), and from options by name. Those given
// in both are taken from options. All mistakes are reported at once.
func Parse(rawURL string, options map[string]string) (Config, error) {
	base, query, _ := strings.Cut(rawURL, "?")
	c := Config{URL: base}
	err := c.options().Read("rabbitmq broker", query, options)
	return c, err
}
