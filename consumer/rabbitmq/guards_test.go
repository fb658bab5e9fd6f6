package rabbitmq_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/consumer/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
)

// Such a connection numbers its messages anew, so a late acknowledgement would remove another message.
func TestReceive_RefusesAConnectionThatRecoversByItself(t *testing.T) {
	t.Parallel()
	url, queue := testenv.RabbitMQ(t).URL(), newQueue(t, amqp.Table{amqp.SingleActiveConsumerArg: true})
	admin(t, func(ch *amqp.Channel) error {
		return ch.PublishWithContext(t.Context(), "", queue, false, false, amqp.Publishing{})
	})
	client := open(t, rabbitmq.Config{Queue: queue, Dial: func() (*amqp.Connection, error) {
		return amqp.DialConfig(url, amqp.Config{Recovery: &amqp.Recovery{}})
	}})
	defer client.Close(t.Context())
	if got, err := client.Receive(t.Context(), 1); err == nil || !strings.Contains(err.Error(), "with Recovery") {
		t.Errorf("%d messages and the error %v", len(got), err)
	}
}
