package plugins

import (
	"context"
	"errors"
	"fmt"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
)

// scratchAMQP10 makes a durable queue on Artemis or RabbitMQ. Other servers, such as Service
// Bus, cannot make one over AMQP.
func scratchAMQP10(ctx context.Context, b config.Broker, options map[string]string, name string) (Scratch, error) {
	cfg, err := amqp10Config(b, options)
	if err != nil {
		return Scratch{}, err
	}
	settings := amqp10conn.Settings{
		URL: cfg.URL, URLFile: cfg.URLFile, PasswordFile: cfg.PasswordFile, Token: cfg.Token, SASL: cfg.SASL,
		TLS: endpoint.TLS(cfg.TLS), Name: cfg.Name, Timeout: cfg.ConnectTimeout,
	}
	conn, err := amqp10conn.Dial(ctx, settings)
	if err != nil {
		return Scratch{}, err
	}
	if err := conn.CreateQueue(name, nil); err != nil {
		conn.Close()
		if errors.Is(err, errors.ErrUnsupported) {
			return Scratch{Remove: func() {}}, nil
		}
		return Scratch{}, fmt.Errorf("make the queue %q: %w", name, amqp10conn.Explain(err))
	}
	remove := func() {
		conn.Close() // an interrupted send may have broken it
		if conn, err := amqp10conn.Dial(context.WithoutCancel(ctx), settings); err == nil {
			_ = conn.DeleteQueue(name) // left behind at worst; its name says what it is
			conn.Close()
		}
	}
	sender, err := conn.NewSender(name)
	if err != nil {
		remove()
		return Scratch{}, fmt.Errorf("open the queue %q: %w", name, amqp10conn.Explain(err))
	}
	read := func(ctx context.Context, each func([]byte)) error { return readAMQP10(ctx, conn, sender, name, each) }
	return Scratch{Raw: bench.AMQP10Raw(sender.Sender), Read: read, Remove: remove}, nil
}

// readAMQP10 finds the end of the queue by a mark that it sends there.
func readAMQP10(ctx context.Context, conn *amqp10conn.Conn, sender *amqp10conn.Sender, name string, each func([]byte)) error {
	const mark = "end"
	if err := sender.Send(ctx, &amqp.Message{Header: &amqp.MessageHeader{Durable: true, Priority: 4}, Value: mark}, nil); err != nil {
		return err
	}
	address, err := conn.Address(name)
	if err != nil {
		return err
	}
	session, err := conn.Session()
	if err != nil {
		return err
	}
	defer conn.Do(session.Close) //nolint:errcheck // everything is read
	receiver, err := session.NewReceiver(ctx, address.Name, &amqp.ReceiverOptions{Credit: 1000, SourceCapabilities: address.Capabilities})
	if err != nil {
		return err
	}
	for {
		m, err := receiver.Receive(ctx, nil)
		if err == nil {
			err = receiver.AcceptMessage(ctx, m)
		}
		if err != nil || m.Value == mark {
			return err
		}
		each(m.GetData())
	}
}
