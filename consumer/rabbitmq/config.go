package rabbitmq

import (
	"cmp"
	"errors"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Config says what to receive. Dial and Queue are required; the zero value of each other
// field is its default.
type Config struct {
	// Dial opens a connection, which is then the client's: amqp.Dial(url), or
	// amqp.DialConfig without Recovery. It is called again for each new one, so it may
	// read a rotated password or choose another host. For a cluster, call the method Connect of
	// broker/rabbitmq.Config, which avoids a node on which the client has failed.
	Dial func() (*amqp.Connection, error)
	// Queue is the queue's name. If it is missing at the start, it is created as a quorum queue
	// without RabbitMQ 4's delivery limit. If it disappears later, Receive fails until it is back.
	// An existing queue is never altered. Bindings to exchanges are yours.
	Queue string
	// Prefetch is how many messages the server sends ahead of their acknowledgements.
	// Together they must fit into memory. Default 1000, which is as many as a consumer
	// takes in hand.
	Prefetch int
	// Shared lets all processes of a consumer receive at once. The order of keys is not
	// kept then. Default false.
	Shared bool
	// DeliveryLimitLifted says that a policy has lifted the queue's delivery limit, which the client
	// cannot see. Otherwise it refuses a quorum queue that has a limit. Default false.
	DeliveryLimitLifted bool
}

func (c Config) withDefaults() Config {
	c.Prefetch = cmp.Or(c.Prefetch, 1000)
	return c
}

func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("rabbitmq consumer: "+format, args...))
	}
	if c.Dial == nil {
		bad("dial: none given")
	}
	if c.Queue == "" || len(c.Queue) > 255 {
		bad("queue: %d bytes, a name has 1 to 255", len(c.Queue))
	}
	if c.Prefetch < 0 || c.Prefetch > 65535 {
		bad("prefetch: not from 1 to 65535")
	}
	return errors.Join(errs...)
}
