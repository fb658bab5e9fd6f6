package rabbitmq

import (
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/internal/options"
	"github.com/postrider/postrider/internal/endpoint"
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
	// TLS is needed for a private authority or a client certificate.
	TLS TLS
	// Name is shown in the server's list of connections. Default "postrider".
	Name string
	// MaxPending is how many events of one call may wait for their confirms.
	// Default 4,000.
	MaxPending int
	// MaxMessageSize is the largest payload in bytes that the server takes, its
	// max_message_size. It does not say so before it closes the channel of who
	// exceeds it. Default 0: what it is found to take, once that has happened.
	MaxMessageSize int
	// ConnectTimeout bounds the dial of one host; TLS and login may take as long again
	// and 2.5s more. Default 2s.
	ConnectTimeout time.Duration
	// Heartbeat is the interval, in whole seconds, of signs of life; a connection
	// that gives none, or owes an answer, for one and a half is replaced. Default
	// 10s.
	Heartbeat time.Duration
	// CreateQueue makes missing queues that a destination names, durable. One that
	// exists is never altered. Exchanges and bindings are never made.
	CreateQueue bool
	// QueueType is "quorum" or "classic", for queues that are made. Default quorum.
	QueueType string
	// SASL is the login mechanism. "PLAIN" sends user and password. "EXTERNAL" logs in
	// with the client certificate of TLS, and ignores a user in the URL. Default PLAIN.
	SASL string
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
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("rabbitmq broker: "+format, args...)) }
	if err := endpoint.CheckURL(c.URL, c.URLFile, parseURL); err != nil {
		bad("%w", err)
	}
	if err := endpoint.TLS(c.TLS).Check(); err != nil {
		bad("%w", err)
	}
	if err := c.validateLogin(); err != nil {
		bad("%w", err)
	}
	if c.MaxPending < 0 || c.MaxMessageSize < 0 || c.ConnectTimeout < 0 {
		bad("negative number or duration")
	}
	if c.Heartbeat < time.Second {
		bad("heartbeat: less than a second")
	}
	if c.QueueType != amqp.QueueTypeQuorum && c.QueueType != amqp.QueueTypeClassic {
		bad("queue_type %q: neither quorum nor classic", c.QueueType)
	}
	return errors.Join(errs...)
}
