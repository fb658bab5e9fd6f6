package rabbitmq_test

import (
	"context"
	"crypto/rand"
	"math"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// patience is how long a test waits for what has to come.
const patience = 3 * time.Minute

func TestQueue_MissingIsMadeAndKeepsTheOrder(t *testing.T) {
	t.Parallel()
	queue := "q-" + rand.Text()
	c := open(t, rabbitmq.Config{Queue: queue, Dial: dial(testenv.RabbitMQ(t).URL())})
	defer closed(t, c)
	received := make(chan consumer.Delivery, 1)
	go func() { received <- receive(t, c) }()
	// A message without a queue is dropped, so more are sent until one has come.
	for {
		send(t, queue)
		select {
		case d := <-received:
			if d.Topic != queue {
				t.Errorf("topic %q", d.Topic)
			}
			admin(t, func(ch *amqp.Channel) error {
				arguments := amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, amqp.SingleActiveConsumerArg: true}
				if limitsDeliveries(t, testenv.RabbitMQ(t)) {
					arguments["x-delivery-limit"] = math.MaxInt32
				}
				_, err := ch.QueueDeclare(queue, true, false, false, false, arguments)
				return err
			})
			return
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func TestQueue_WithoutASingleActiveConsumerIsRefusedUnlessShared(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{amqp.QueueTypeClassic, amqp.QueueTypeQuorum} {
		queue := newQueue(t, amqp.Table{amqp.QueueTypeArg: kind})
		c := open(t, rabbitmq.Config{Queue: queue, Dial: dial(testenv.RabbitMQ(t).URL())})
		_, err := c.Receive(t.Context(), 1)
		if err == nil || !strings.Contains(err.Error(), "single active consumer") || relay.HintOf(err) == "" {
			t.Errorf("%s: %v", kind, err)
		}
		closed(t, c)

		shared := open(t, rabbitmq.Config{Queue: queue, Dial: dial(testenv.RabbitMQ(t).URL()), Shared: true})
		send(t, queue)
		receive(t, shared)
		closed(t, shared)
	}
}

// A server may go on with its heartbeats and neither deliver nor answer anything else.
func TestSubscription_ASilentOneIsReplaced(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	queue := newQueue(t, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, amqp.SingleActiveConsumerArg: true})
	proxy := testenv.Proxy(t, server.Addr())
	c := open(t, rabbitmq.Config{Queue: queue, Dial: func() (*amqp.Connection, error) {
		return amqp.DialConfig(proxy.URL(t, server.URL()), amqp.Config{Heartbeat: time.Second, Locale: "en_US"})
	}})
	defer closed(t, c)
	send(t, queue)
	first := receive(t, c)
	const heartbeat = 8
	proxy.Mute(func(reply []byte) bool { return len(reply) == 8 && reply[0] == heartbeat })
	send(t, queue)
	receive(t, c)
	select {
	case <-first.Lost:
	default:
		t.Error("the first message is not lost")
	}
}

func send(t testing.TB, queue string) {
	t.Helper()
	sendOn(t, testenv.RabbitMQ(t), queue)
}

func sendOn(t testing.TB, server *testenv.RabbitMQServer, queue string) {
	t.Helper()
	adminOn(t, server, func(ch *amqp.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		sent, err := ch.PublishWithDeferredConfirm("", queue, false, false, amqp.Publishing{Body: []byte("x"), DeliveryMode: amqp.Persistent})
		if err == nil {
			sent.Wait()
		}
		return err
	})
}

// receive returns the next message, over errors, as the consumer does.
func receive(t testing.TB, c consumer.Client) consumer.Delivery {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for {
		d, err := c.Receive(ctx, 1)
		if err == nil {
			return d[0]
		}
		if ctx.Err() != nil {
			t.Errorf("nothing came: %v", err)
			return consumer.Delivery{}
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func closed(t testing.TB, c consumer.Client) {
	t.Helper()
	if err := c.Close(context.WithoutCancel(t.Context())); err != nil {
		t.Error(err)
	}
}

// TestDial_NoPasswordInErrors: a URL that cannot be read is quoted whole by those who try.
func TestDial_NoPasswordInErrors(t *testing.T) {
	t.Parallel()
	for _, url := range []string{"amqp://billing:s3cret%@127.0.0.1", "amqp://billing:s3cret#@127.0.0.1"} {
		c, err := rabbitmq.New(rabbitmq.Config{Queue: "q", Dial: func() (*amqp.Connection, error) { return amqp.Dial(url) }})
		if err != nil {
			t.Fatal(err)
		}
		if _, err = c.Receive(t.Context(), 1); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%v", err)
		}
		if err := c.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
