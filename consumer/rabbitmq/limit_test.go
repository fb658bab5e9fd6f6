package rabbitmq_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	broker "github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/consumer/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// defaultDeliveryLimit is how often RabbitMQ 4 redelivers a message of a quorum queue.
const defaultDeliveryLimit = 20

// Each restart of a consumer counts as a delivery of the messages that it had received.
func TestQueue_KeepsAMessageOverManyRestarts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		// prepare creates the queue, unless the broker is to create it.
		prepare func(t *testing.T, server *testenv.RabbitMQServer, queue string)
		shared  bool
	}{
		"created by the consumer": {prepare: func(t *testing.T, server *testenv.RabbitMQServer, queue string) {
			client := open(t, rabbitmq.Config{Queue: queue, Dial: dial(server.URL())})
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			_, _ = client.Receive(ctx, 1) // begins the subscription, and Close waits for it
			closed(t, client)
		}},
		"created by the broker": {prepare: func(*testing.T, *testenv.RabbitMQServer, string) {}, shared: true},
		"created without the argument, with the documented policy": {prepare: func(t *testing.T, server *testenv.RabbitMQServer, queue string) {
			declare(t, server, queue, true, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, amqp.SingleActiveConsumerArg: true})
			result := server.Eval(t, fmt.Sprintf(
				`rabbit_policy:set(<<"/">>, <<%q>>, <<%q>>, [{<<"delivery-limit">>, -1}], 0, <<"quorum_queues">>, <<"test">>).`, queue, "^"+queue+"$"))
			if result != "ok" {
				t.Fatalf("set the policy: %s", result)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, queue := testenv.RabbitMQ(t), "q-"+rand.Text()
			if !limitsDeliveries(t, server) {
				t.Skip("RabbitMQ 3 has no default delivery limit")
			}
			c.prepare(t, server, queue)
			b, err := broker.New(broker.Config{URL: server.URL(), CreateQueue: true, ConnectTimeout: patience, Heartbeat: patience})
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close(t.Context())
			// The second message is there to be received if the first one was dropped.
			for _, id := range []string{"first", "second"} {
				if err := b.Publish(t.Context(), []relay.Event{{Identity: id, Destination: queue, Payload: []byte(id)}})[0]; err != nil {
					t.Fatal(err)
				}
			}
			for restart := range defaultDeliveryLimit + 3 {
				client := open(t, rabbitmq.Config{Queue: queue, Dial: dial(server.URL()), Prefetch: 1, Shared: c.shared})
				got := receive(t, client)
				closed(t, client)
				if string(got.Payload) != "first" {
					t.Fatalf("after %d restarts the queue begins with %q", restart, got.Payload)
				}
				awaitNoConsumer(t, server, queue)
			}
		})
	}
}

// limitsDeliveries reports whether the server is RabbitMQ 4 or later.
func limitsDeliveries(t testing.TB, server *testenv.RabbitMQServer) bool {
	t.Helper()
	conn, err := dial(server.URL())()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	return !strings.HasPrefix(fmt.Sprint(conn.Properties["version"]), "3.")
}

// awaitNoConsumer waits until the queue has noticed that its consumer is gone. It has
// requeued the consumer's messages by then.
func awaitNoConsumer(t *testing.T, server *testenv.RabbitMQServer, queue string) {
	t.Helper()
	adminOn(t, server, func(ch *amqp.Channel) error {
		for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(5 * time.Millisecond) {
			if q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil); err != nil || q.Consumers == 0 {
				return err
			}
		}
		return fmt.Errorf("queue %s still has a consumer", queue)
	})
}
