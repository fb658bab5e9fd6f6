package rabbitmq_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/consumer/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
)

// The server names only the first argument that differs, and it compares most of them
// before x-single-active-consumer.
func TestQueue_SingleActiveConsumerIsCheckedWhateverElseDiffers(t *testing.T) {
	t.Parallel()
	queues := map[string]struct {
		transient, autoDelete bool
		arguments             amqp.Table
	}{
		"quorum":                 {arguments: amqp.Table{"x-queue-type": "quorum"}},
		"a dead-letter exchange": {arguments: amqp.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "dlx"}},
		"quorum with many": {arguments: amqp.Table{
			"x-queue-type": "quorum", "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "42", "x-dead-letter-strategy": "at-least-once",
			"x-overflow": "reject-publish", "x-max-length": int16(1000), "x-max-length-bytes": int64(1 << 40), "x-delivery-limit": int32(50),
		}},
		"classic with many": {arguments: amqp.Table{
			"x-expires": int32(3_600_000), "x-message-ttl": int64(3_600_000), "x-max-priority": byte(3), "x-dead-letter-exchange": "it's für späti",
		}},
		"transient":   {transient: true, arguments: amqp.Table{}},
		"auto-delete": {autoDelete: true, arguments: amqp.Table{}},
	}
	for name, q := range queues {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := testenv.RabbitMQ(t)
			for _, single := range []any{nil, false, true} {
				queue, arguments := "q-"+rand.Text(), maps.Clone(q.arguments)
				if single != nil {
					arguments[amqp.SingleActiveConsumerArg] = single
				}
				declare(t, server, queue, !q.transient, q.autoDelete, arguments)
				err := receiveOnce(t, server, queue, server.URL())
				if accepted, _ := single.(bool); accepted && err != nil ||
					!accepted && (err == nil || !strings.Contains(err.Error(), "no single active consumer")) {
					t.Errorf("x-single-active-consumer %v: %v", single, err)
				}
			}
		})
	}
}

// A queue that cannot be checked is used, since its owner may have declared it correctly.
func TestQueue_ThatCannotBeCheckedIsUsed(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	arguments := amqp.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "dlx", amqp.SingleActiveConsumerArg: true}
	queue := rand.Text() + strings.Repeat("q", 150)
	declare(t, server, queue, true, false, arguments)
	if err := receiveOnce(t, server, queue, server.URL()); err != nil {
		t.Errorf("a name that fills the server's answer: %v", err)
	}

	queue, user := "q-"+rand.Text(), rand.Text()
	declare(t, server, queue, true, false, arguments)
	server.Eval(t, fmt.Sprintf(`rabbit_auth_backend_internal:add_user(<<%[1]q>>, <<%[1]q>>, <<"test">>),
				rabbit_auth_backend_internal:set_permissions(<<%[1]q>>, <<"/">>, <<"">>, <<"">>, <<".*">>, <<"test">>).`, user))
	reader := url.URL{Scheme: "amqp", User: url.UserPassword(user, user), Host: server.Addr()}
	if err := receiveOnce(t, server, queue, reader.String()); err != nil {
		t.Errorf("a user who may only read: %v", err)
	}
}

func declare(t testing.TB, server *testenv.RabbitMQServer, queue string, durable, autoDelete bool, arguments amqp.Table) {
	t.Helper()
	adminOn(t, server, func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(queue, durable, autoDelete, false, false, arguments)
		return err
	})
}

// receiveOnce sends a message and returns the error of a new client's first Receive.
func receiveOnce(t testing.TB, server *testenv.RabbitMQServer, queue, url string) error {
	t.Helper()
	sendOn(t, server, queue)
	c := open(t, rabbitmq.Config{Queue: queue, Dial: func() (*amqp.Connection, error) {
		return amqp.DialConfig(url, amqp.Config{Heartbeat: patience, Locale: "en_US", Dial: amqp.DefaultDial(patience)})
	}})
	defer closed(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	_, err := c.Receive(ctx, 1)
	return err
}
