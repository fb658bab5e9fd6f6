package e2e

import (
	"context"
	"net"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestRabbitMQ(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartRabbitMQ(t, testenv.RabbitMQConfig{})
	declare(t, server.URL())
	server.Sync(t)
	b, err := rabbitmq.New(rabbitmq.Config{URL: server.URL()})
	testutil.Must(t, err)
	far{
		broker:      b,
		destination: "shop/{topic}",
		restart:     func() { server.Kill(); server.Start() },
		consume:     func(ctx context.Context, got func(message)) { consumeRabbitMQ(ctx, server.URL(), got) },
	}.run(t)
}

// declare makes what an operator makes: an exchange, and a durable queue bound to
// it. The soak takes a quorum queue.
//
// The queue has a single active consumer, although the test has only one consumer. After a
// crash, a quorum queue can serve the new connection before it notices that the old one
// is gone, and the messages that the old one held would then arrive late.
func declare(t *testing.T, url string) {
	t.Helper()
	conn, err := amqp.DialConfig(url, amqp.Config{Heartbeat: time.Minute, Dial: amqp.DefaultDial(patience)})
	testutil.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testutil.Must(t, err)
	testutil.Must(t, ch.ExchangeDeclare("shop", amqp.ExchangeTopic, true, false, false, false, nil))
	kind := amqp.QueueTypeClassic
	if tier.Soaking() {
		kind = amqp.QueueTypeQuorum
	}
	if _, err := ch.QueueDeclare(topic, true, false, false, false, amqp.Table{amqp.QueueTypeArg: kind, amqp.SingleActiveConsumerArg: true}); err != nil {
		t.Fatal(err)
	}
	testutil.Must(t, ch.QueueBind(topic, "#", "shop", false, nil))
}

// consumeRabbitMQ acknowledges what it has handed on, as an application does, and
// connects again after a restart, and where nothing comes for long: the client waits
// for an answer for ever, also for the one to its goodbye.
func consumeRabbitMQ(ctx context.Context, url string, got func(message)) {
	for ; ctx.Err() == nil; pause(ctx) {
		var socket net.Conn
		conn, err := amqp.DialConfig(url, amqp.Config{Dial: func(network, addr string) (_ net.Conn, err error) {
			socket, err = net.DialTimeout(network, addr, time.Minute)
			return socket, err
		}})
		if err != nil {
			continue
		}
		silent := time.AfterFunc(time.Minute, func() { _ = socket.Close() })
		consumeOnce(ctx, conn, func(m message) { silent.Reset(time.Minute); got(m) })
		_ = conn.Close()
		silent.Stop()
	}
}

func consumeOnce(ctx context.Context, conn *amqp.Connection, got func(message)) {
	ch, err := conn.Channel()
	if err != nil {
		return
	}
	if err := ch.Qos(500, 0, false); err != nil {
		return
	}
	messages, err := ch.Consume(topic, "", false, false, false, false, nil)
	if err != nil {
		return
	}
	for {
		select {
		case m, ok := <-messages:
			if !ok {
				return
			}
			headers := rabbitmq.Headers(m.Headers)
			got(message{id: headers["ce-id"], key: headers["ce-subject"], payload: m.Body})
			if err := m.Ack(false); err != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}
