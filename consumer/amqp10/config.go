package amqp10

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
)

// Config says where to connect and what to receive. URL and Queue are required; the zero value
// of each other field is its default.
type Config struct {
	// URL is amqp10://[user:password@]host[:port][,host2[:port]…][/vhost], or amqp10s://… for
	// TLS. For Service Bus it is a connection string, or sb://NAMESPACE.servicebus.windows.net
	// together with Token.
	URL string
	// URLFile holds the URL instead. It is read again for each new connection and token.
	URLFile string
	// PasswordFile holds the password, or the key of a Service Bus policy. It is read again for
	// each new connection and token.
	PasswordFile string
	// Token returns an Entra ID access token for the scope
	// "https://servicebus.azure.net//.default". It is used if a Service Bus URL has no
	// credentials, and is called again before the token expires.
	Token func(ctx context.Context) (token string, expires time.Time, err error)
	// SASL is the login mechanism: "PLAIN", or "EXTERNAL" for a client certificate. Default PLAIN.
	SASL string
	// TLS is needed for a private authority or a client certificate.
	TLS TLS
	// Name is shown in RabbitMQ's list of connections. Default "postrider".
	Name string
	// ConnectTimeout is the time limit for connecting to one host, and for the answer to each
	// request. Default 10s.
	ConnectTimeout time.Duration

	// Queue is the queue's name. A subscription is TOPIC/subscriptions/NAME on Service Bus, and
	// ADDRESS::QUEUE on Artemis. Default: the EntityPath of a connection string.
	Queue string
	// Prefetch is how many messages the server sends ahead of their acknowledgements. Together
	// they must fit into memory. Default 1000, and 256 for Service Bus with Shared, where each
	// message's lock takes a request to renew.
	Prefetch int
	// Sessions is how many Service Bus sessions the client holds at once. Each gets an equal
	// share of Prefetch. A key whose event keeps failing occupies one. Default 32.
	Sessions int
	// Shared gives up the order of keys. It is needed for a Service Bus entity without sessions,
	// for a RabbitMQ queue without a single active consumer, and for an Artemis queue that is to
	// admit several consumers. Default false.
	Shared bool
	// DeliveryLimitLifted says that the server removes no message after failed deliveries, although
	// the client cannot see that. The client then neither checks nor changes the limit. Default false.
	DeliveryLimitLifted bool
}

// TLS names PEM files. They are read again for each new connection.
type TLS struct {
	// CAFile is the authority that signed the server's certificate. Default:
	// those of the system.
	CAFile string
	// CertFile and KeyFile are the client's certificate. Default: none.
	CertFile, KeyFile string
}

func (c Config) settings() amqp10conn.Settings {
	return amqp10conn.Settings{
		URL: c.URL, URLFile: c.URLFile, PasswordFile: c.PasswordFile, Token: c.Token, SASL: c.SASL,
		TLS: endpoint.TLS(c.TLS), Name: c.Name, Timeout: c.ConnectTimeout,
	}
}

// withDefaults fills in the defaults, some of which depend on the connection.
func (c Config) withDefaults(conn *amqp10conn.Conn) Config {
	if conn.Server == amqp10conn.ServiceBus && c.Shared {
		c.Prefetch = cmp.Or(c.Prefetch, 256)
	}
	c.Queue, c.Prefetch, c.Sessions = cmp.Or(c.Queue, conn.Entity()), cmp.Or(c.Prefetch, 1000), cmp.Or(c.Sessions, 32)
	return c
}

var errNoQueue = errors.New("queue: missing")

// maxSessions is a fifth of the receive requests that Service Bus allows on one entity.
const maxSessions = 1000

func (c Config) validate() error {
	errs := []error{c.settings().Check()}
	if c.Queue == "" && c.URLFile == "" && c.settings().Entity() == "" {
		errs = append(errs, errNoQueue)
	}
	if c.Prefetch < 0 || c.Prefetch > 65535 {
		errs = append(errs, errors.New("prefetch: not from 1 to 65535"))
	}
	if c.Sessions < 0 || c.Sessions > maxSessions {
		errs = append(errs, fmt.Errorf("sessions: not from 1 to %d", maxSessions))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("amqp10 consumer: %w", err)
	}
	return nil
}
