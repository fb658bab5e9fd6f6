package amqp10conn

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"

	"github.com/Azure/go-amqp"
)

// AMQP 1.0 has no standard way to manage queues. These functions return
// [errors.ErrUnsupported] for a server whose own way they do not know.

// Queue describes a RabbitMQ queue.
type Queue struct {
	Durable, Stream, Quorum, SingleActiveConsumer bool
	// Arguments are those of its declaration. They do not show policies.
	Arguments map[string]any
}

// DescribeQueue asks RabbitMQ about a queue.
func (c *Conn) DescribeQueue(a Address) (Queue, error) {
	if c.Server != RabbitMQ || a.Queue == "" {
		return Queue{}, errors.ErrUnsupported
	}
	reply, err := c.askRabbitMQ("GET", a.Name, amqp.Null{})
	fields, _ := reply.(map[string]any)
	arguments, _ := fields["arguments"].(map[string]any)
	return Queue{
		Durable: fields["durable"] == true, Stream: fields["type"] == "stream", Quorum: fields["type"] == "quorum",
		SingleActiveConsumer: arguments["x-single-active-consumer"] == true, Arguments: arguments,
	}, err
}

// CreateQueue creates a durable queue on Artemis or RabbitMQ. The arguments have that server's names.
func (c *Conn) CreateQueue(name string, arguments map[string]any) error {
	a, err := c.Address(name)
	switch {
	case err != nil:
		return err
	case c.Server == RabbitMQ:
		body := map[string]any{"durable": true}
		if len(arguments) > 0 {
			body["arguments"] = arguments
		}
		_, err := c.askRabbitMQ("PUT", a.Name, body)
		return err
	case c.Server == Artemis:
		settings := map[string]any{"name": name, "routing-type": "ANYCAST", "durable": true, "auto-create-address": true}
		maps.Copy(settings, arguments)
		queue, err := json.Marshal(settings)
		if err != nil {
			return err
		}
		_, err = c.askArtemis("broker", "createQueue", string(queue), true)
		return err
	}
	return errors.ErrUnsupported
}

// DeleteQueue deletes a queue with its messages.
func (c *Conn) DeleteQueue(name string) error {
	a, err := c.Address(name)
	switch {
	case err != nil:
		return err
	case c.Server == RabbitMQ:
		_, err := c.askRabbitMQ("DELETE", a.Name, amqp.Null{})
		return err
	case c.Server == Artemis:
		_, err := c.askArtemis("broker", "destroyQueue", name, true, true) // with its consumers and its address
		return err
	}
	return errors.ErrUnsupported
}

// creditTries bounds the tries of a request that overtakes the credit for its reply, which RabbitMQ
// refuses. The library grants that credit in the background, and offers no way to wait for it. Each
// try opens new links, so on a busy machine it loses that race again about once in twenty times.
const creditTries = 10

// askRabbitMQ makes a request in the style of HTTP. The subject of the reply is its status.
func (c *Conn) askRabbitMQ(method, path string, body any) (any, error) {
	request := &amqp.Message{Properties: &amqp.MessageProperties{Subject: &method, To: &path}, Value: body}
	reply, err := c.request("/management", request)
	for try := 1; try < creditTries && Condition(err) == amqp.ErrCondPreconditionFailed; try++ {
		reply, err = c.request("/management", request)
	}
	if err != nil {
		return nil, err
	}
	var code int
	if reply.Properties != nil && reply.Properties.Subject != nil {
		code, _ = strconv.Atoi(*reply.Properties.Subject)
	}
	if code/100 != 2 {
		return nil, &StatusError{code, fmt.Sprint(reply.Value)}
	}
	return reply.Value, nil
}
