package amqp10

import (
	"context"
	"errors"
	"fmt"

	"github.com/postrider/postrider/broker/internal/dial"
	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/internal/contract/passive"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/relay"
)

// Check implements [relay.Checker]. It connects and logs in. Service Bus checks credentials
// only for a destination.
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	_, err := b.dialer.connect(ctx)
	return nil, err
}

// CheckDestination implements [relay.DestinationChecker]. It attaches a link, which makes
// Artemis create the queue if its settings allow that. "postrider doctor" therefore attaches none there.
func (b *Broker) CheckDestination(ctx context.Context, destination string) ([]relay.Finding, error) {
	b.dialer.enter()
	defer b.dialer.leave()
	conn, err := b.dialer.connect(ctx)
	if err != nil {
		return nil, err
	}
	attach := !passive.Is(ctx) || conn.Server == amqp10conn.RabbitMQ || conn.Server == amqp10conn.ServiceBus
	var found []relay.Finding
	err = dial.Within(ctx, func() (err error) {
		found, err = b.examine(conn.Conn, destination, attach)
		return err
	})
	if err != nil {
		return nil, err
	}
	return found, nil
}

func (b *Broker) examine(conn *amqp10conn.Conn, destination string, attach bool) ([]relay.Finding, error) {
	finding := func(problem, hint string) ([]relay.Finding, error) {
		return []relay.Finding{{Problem: fmt.Sprintf("address %q: %s", destination, problem), Hint: hint}}, nil
	}
	if attach {
		sender, err := conn.NewSender(destination)
		if err != nil {
			if conn.Ended() {
				return nil, outage(err)
			}
			err = amqp10conn.Explain(err)
			return finding(err.Error(), relay.HintOf(err))
		}
		sender.Discard()
	}
	address, err := conn.Address(destination)
	switch {
	case err != nil:
		return nil, err
	case conn.Server == amqp10conn.Artemis && address.Queue == "":
		return finding("Artemis accepts and drops a message that no subscription of the topic matches",
			"create durable subscriptions first, and set send-to-dla-on-no-route with a dead-letter-address")
	case !attach:
		return nil, errors.ErrUnsupported
	case conn.Server != amqp10conn.RabbitMQ:
		return nil, nil
	}
	// For an exchange this is ErrUnsupported: only a message shows whether a queue is bound.
	queue, err := conn.DescribeQueue(address)
	switch {
	case err != nil:
		return nil, errors.ErrUnsupported
	case !queue.Durable && !b.cfg.AcceptDrops:
		return []relay.Finding{notDurable(destination)}, nil
	}
	return nil, nil
}

func notDurable(destination string) relay.Finding {
	return relay.Finding{
		Problem: fmt.Sprintf("address %q: the queue is not durable, so a restart of the server loses its messages", destination),
		Hint:    "declare it again as a durable queue",
	}
}

// checkDurable finds nothing unless RabbitMQ describes the queue.
func (b *Broker) checkDurable(ctx context.Context, e *relay.Event) (rule dropguard.Rule, err error) {
	conn, err := b.dialer.connect(ctx)
	if err != nil || conn.Server != amqp10conn.RabbitMQ {
		return nil, err
	}
	destination, transient := e.Destination, false
	err = dial.Within(ctx, func() error {
		if address, err := conn.Address(destination); err == nil {
			queue, err := conn.DescribeQueue(address)
			transient = err == nil && !queue.Durable
		}
		return nil
	})
	if err == nil && transient {
		rule = dropguard.All(notDurable(destination))
	}
	return rule, err
}
