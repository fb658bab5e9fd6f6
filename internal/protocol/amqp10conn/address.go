package amqp10conn

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// The prefixes of destinations.
const (
	topicPrefix    = "topic://"
	queuePrefix    = "/queues/"
	exchangePrefix = "/exchanges/"
)

// The longest names, in bytes. Service Bus counts characters, but its names are ASCII.
const (
	maxRabbitMQName = 255
	maxEntityPath   = 260
	maxAddress      = 1000 // well within a frame, whose overflow would end the connection
)

// Address is a destination as the server knows it.
type Address struct {
	Name string
	// Capabilities tell Artemis whether Name is a queue or a topic.
	Capabilities []string
	// Queue is the plain name of the queue, or "" for a topic or an exchange.
	Queue string
}

// Address translates a destination: the name of a queue, "topic://NAME", or RabbitMQ's
// "/queues/NAME" and "/exchanges/NAME/KEY". The error of an impossible name is permanent.
func (c *Conn) Address(destination string) (Address, error) {
	name, topic := strings.CutPrefix(destination, topicPrefix)
	switch {
	case name == "" || len(name) > maxAddress || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return Address{}, errclass.Permanent(fmt.Errorf("the name must be 1 to %d bytes of text", maxAddress))
	case strings.HasPrefix(name, "$") || strings.HasPrefix(name, "activemq."):
		return Address{}, errclass.Permanent(errReserved)
	case c.Server == RabbitMQ:
		return rabbitMQAddress(destination)
	case c.Server == ServiceBus:
		return c.entity(name)
	case topic:
		return Address{Name: name, Capabilities: []string{"topic"}}, nil
	}
	// Without the capability, Artemis would create a topic, which drops what nobody subscribes to.
	return Address{Name: name, Capabilities: []string{"queue"}, Queue: name}, nil
}

var errReserved = errors.New("the name belongs to the server, which would take a message as a command")

// rabbitMQAddress always uses the second version of RabbitMQ's addresses. With the first, the
// server would create a missing queue.
func rabbitMQAddress(destination string) (Address, error) {
	parts, prefix := []string{strings.TrimPrefix(destination, queuePrefix)}, queuePrefix
	if rest, ok := strings.CutPrefix(destination, exchangePrefix); ok {
		parts, prefix = strings.SplitN(rest, "/", 2), exchangePrefix
	}
	var a Address
	switch {
	case parts[0] == "" || strings.HasPrefix(parts[0], "/") || strings.HasPrefix(destination, topicPrefix):
		// Values of an event are escaped, so the route is at fault.
		return a, errclass.Hint(errors.New("RabbitMQ has no address of this form"), "write the name of a queue, or /exchanges/NAME/KEY")
	case strings.HasPrefix(parts[0], "amq.rabbitmq."):
		return a, errclass.Permanent(errReserved)
	case prefix == queuePrefix:
		a.Queue = parts[0]
	}
	for i, part := range parts {
		if len(part) > maxRabbitMQName {
			return Address{}, errclass.Permanent(fmt.Errorf("a name or routing key is longer than %d bytes", maxRabbitMQName))
		}
		parts[i] = strings.ReplaceAll(url.QueryEscape(part), "+", "%20")
	}
	a.Name = prefix + strings.Join(parts, "/")
	return a, nil
}

func (c *Conn) entity(name string) (Address, error) {
	only, lower := strings.ToLower(c.target.entity), strings.ToLower(name) // Service Bus ignores case
	switch {
	case strings.HasSuffix(lower, "/$management"):
		return Address{}, errclass.Permanent(errReserved)
	case strings.Contains(name, "%") || len(name) > maxEntityPath && !strings.Contains(lower, "/subscriptions/"):
		return Address{}, errclass.Permanent(fmt.Errorf("a Service Bus name has at most %d letters, digits, periods, hyphens, underscores and slashes", maxEntityPath))
	case only != "" && lower != only && !strings.HasPrefix(lower, only+"/"):
		return Address{}, errclass.Hint(fmt.Errorf("the connection string is only for %q", c.target.entity),
			"set the route's destination, or the consumer's queue, to that name, or use a connection string without EntityPath")
	}
	return Address{Name: name, Queue: name}, nil
}
