package plugins

import (
	"context"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// scratchRabbitMQ makes a durable queue.
func scratchRabbitMQ(ctx context.Context, b config.Broker, options map[string]string, name string) (Scratch, error) {
	cfg, err := rabbitmqConfig(b, options)
	if err != nil {
		return Scratch{}, err
	}
	conn, err := cfg.Connect(ctx)
	if err != nil {
		return Scratch{}, err
	}
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err == nil {
		_, err = ch.QueueDeclare(name, true, false, false, false, nil)
	}
	if err != nil {
		conn.Close() //nolint:errcheck // it has nothing to lose
		return Scratch{}, fmt.Errorf("make the queue %q: %w", name, err)
	}
	read := func(ctx context.Context, each func([]byte)) error { return readRabbitMQ(ctx, ch, name, each) }
	return Scratch{Raw: bench.RabbitMQRaw(ch), Read: read, Remove: func() {
		if ch, err := conn.Channel(); err == nil {
			ch.QueueDelete(name, false, false, false) //nolint:errcheck // left behind at worst; its name says what it is
		}
		conn.Close() //nolint:errcheck // it has nothing to lose
	}}, nil
}

func readRabbitMQ(ctx context.Context, ch *amqp.Channel, name string, each func([]byte)) error {
	for ctx.Err() == nil {
		m, ok, err := ch.Get(name, true)
		if err != nil || !ok {
			return err
		}
		each(m.Body)
	}
	return ctx.Err()
}
