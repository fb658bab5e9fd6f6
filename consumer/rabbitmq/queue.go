package rabbitmq

import (
	"errors"
	"fmt"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/internal/protocol/amqpqueue"
	"github.com/postrider/postrider/relay"
)

// ensure makes the queue where there is none, and refuses one that would give events of a
// key to several processes at once.
func (s *subscription) ensure(cfg Config) error {
	err := s.aside(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclarePassive(cfg.Queue, true, false, false, false, nil)
		return err
	})
	wanted := amqpqueue.Declaration{Durable: true, Arguments: amqpqueue.Arguments(s.conn.Properties, amqp.QueueTypeQuorum)}
	wanted.Arguments[amqp.SingleActiveConsumerArg] = !cfg.Shared
	declare := func(d amqpqueue.Declaration) error { return s.declare(cfg.Queue, d) }
	switch {
	case code(err) == amqp.NotFound:
		return declare(wanted)
	case err != nil || cfg.Shared:
		return err
	}
	differs, err := amqpqueue.Differs(wanted, amqp.SingleActiveConsumerArg, declare)
	if differs {
		return relay.Hint(errors.New("it has no single active consumer, so several processes would break the order of keys"),
			"make the queue anew with x-single-active-consumer, or let this client make it; or set Shared if order does not matter")
	}
	return err
}

// consume begins to receive from a queue, and refuses a stream. A stream does not keep
// track of what is acknowledged: each subscriber gets all that is published after it began.
//
// Classic and quorum queues accept a consumer priority, and 0 is their default. A stream
// rejects the argument. Unlike a declaration, this test needs no configure permission.
func consume(ch *amqp.Channel, queue string) (<-chan amqp.Delivery, error) {
	const priorityArg = "x-priority"
	messages, err := ch.Consume(queue, "", false, false, false, false, amqp.Table{priorityArg: int32(0)})
	// The server names the queue's type last, where a long queue name cuts it off.
	if refused, ok := errors.AsType[*amqp.Error](err); ok && strings.HasPrefix(refused.Reason, "PRECONDITION_FAILED - invalid arg '"+priorityArg+"'") {
		return nil, relay.Hint(errors.New("it is a stream (x-queue-type: stream), so events published while the consumer is down would be skipped, and every process would get every event"),
			"use a quorum or classic queue, or let this client make one")
	}
	return messages, err
}

func (s *subscription) declare(queue string, d amqpqueue.Declaration) error {
	return s.aside(func(ch *amqp.Channel) error {
		if _, err := ch.QueueDeclare(queue, d.Durable, d.AutoDelete, false, false, d.Arguments); err != nil {
			return fmt.Errorf("declare: %w", err)
		}
		return nil
	})
}

// aside does something on a channel of its own: the server closes it for a no.
func (s *subscription) aside(do func(*amqp.Channel) error) error {
	ch, err := s.conn.Channel()
	if err != nil {
		return err
	}
	if err := do(ch); err != nil {
		return err
	}
	return ch.Close()
}

// code is the server's number for a refusal, 0 for any other error.
func code(err error) int {
	if refused, ok := errors.AsType[*amqp.Error](err); ok {
		return refused.Code
	}
	return 0
}
