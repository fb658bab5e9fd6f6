// Package amqpqueue holds what the RabbitMQ broker and the RabbitMQ consumer both know
// about queue arguments: which arguments a new queue gets, and how to find out those of an
// existing queue.
package amqpqueue

import (
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/internal/protocol/redelivery"
)

// Arguments returns the arguments for a new queue of a type ("quorum" or "classic").
// server are the properties that the server announced for the connection. The queue has a single
// active consumer, which the order of keys needs and which cannot be added later.
//
// Since RabbitMQ 4 a quorum queue drops a message after 20 deliveries by default, and
// every restart of a consumer counts as a delivery of all its unacknowledged messages.
// The arguments lift that limit. RabbitMQ 3 has no default limit and does not get the
// argument, because every other client that declares the queue would have to repeat it.
func Arguments(server amqp.Table, queueType string) amqp.Table {
	arguments := amqp.Table{amqp.QueueTypeArg: queueType, amqp.SingleActiveConsumerArg: true}
	if queueType == amqp.QueueTypeQuorum && HasDefaultLimit(server) {
		arguments[redelivery.RabbitMQArgument] = int32(redelivery.Unlimited)
	}
	return arguments
}

// HasDefaultLimit reports whether the server is RabbitMQ 4 or later.
func HasDefaultLimit(server amqp.Table) bool {
	version, _ := server["version"].(string)
	return !strings.HasPrefix(version, "3.")
}

// Declaration is what a client says about a queue when it declares it.
type Declaration struct {
	Durable, AutoDelete bool
	Arguments           amqp.Table
}

// Queue is what the server has told of an existing queue.
type Queue struct {
	// Declaration is the queue's own if Complete is set.
	Declaration
	Complete bool
	// Differences names the arguments in which the queue is known to differ from the first declaration.
	Differences []string
}

// Read finds out how an existing queue was declared. d is a guess, and declare sends a
// declaration of that queue on a new channel.
//
// AMQP cannot read a queue's arguments. But the server refuses a declaration that differs
// from the queue, and names the first difference with the queue's value. Read adopts
// that value and declares again, until the server accepts.
//
// The result is incomplete if the server does not tell: the user may not configure the queue,
// or the server cut its answer, which has at most 255 bytes, before the end of the value.
func Read(d Declaration, declare func(Declaration) error) (Queue, error) {
	q := Queue{Declaration: d}
	q.Arguments = maps.Clone(d.Arguments)
	for {
		err := declare(q.Declaration)
		refused, ok := errors.AsType[*amqp.Error](err)
		if !ok || refused.Code != amqp.PreconditionFailed && refused.Code != amqp.AccessRefused {
			q.Complete = err == nil
			return q, err
		}
		name := differingName(refused.Reason)
		if name == "" || slices.Contains(q.Differences, name) {
			return q, nil
		}
		q.Differences = append(q.Differences, name)
		if !q.adopt(name, refused.Reason) {
			return q, nil
		}
	}
}

// adopt takes over the queue's value from a refusal, and reports whether it could.
func (d *Declaration) adopt(name, reason string) bool {
	switch name {
	case "durable":
		d.Durable = !d.Durable
	case "auto_delete":
		d.AutoDelete = !d.AutoDelete
	default:
		value, ok := currentValue(reason)
		if !ok {
			return false
		}
		switch {
		case value == nil:
			delete(d.Arguments, name)
		case name == amqp.SingleActiveConsumerArg: // the server takes only a boolean
			d.Arguments[name] = value == "true"
		default:
			d.Arguments[name] = value
		}
	}
	return true
}

var (
	namePattern = regexp.MustCompile(`^PRECONDITION_FAILED - inequivalent arg '([^']+)'`)
	// The server gives the type only if the declaration did not have the argument.
	valuePattern = regexp.MustCompile(`(?s) but current is (?:(none)|the value '(.*)' of type '(\w+)'|'(.*)')$`)
)

func differingName(reason string) string {
	if m := namePattern.FindStringSubmatch(reason); m != nil {
		return m[1]
	}
	return ""
}

// currentValue returns the queue's value from a refusal; nil if the queue does not have
// the argument. The server treats all integer types as equal.
func currentValue(reason string) (value any, ok bool) {
	m := valuePattern.FindStringSubmatch(reason)
	if m == nil {
		return nil, false
	}
	if m[1] != "" {
		return nil, true
	}
	text, kind := m[2]+m[4], m[3]
	if kind == "longstr" {
		return text, true
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return n, true
	}
	return text, kind == ""
}
