package rabbitmq_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// The documentation warns of this: every retry adds a copy to the queues that have room.
func TestFullQueue_CausesDuplicatesInItsSiblings(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	far := &far{url: url}
	exchange, sibling := far.exchange(t, "fanout"), far.queue(t, nil)
	full := far.queue(t, amqp.Table{amqp.QueueMaxLenArg: 1, amqp.QueueOverflowArg: amqp.QueueOverflowRejectPublish})
	far.bind(t, sibling, "", exchange)
	far.bind(t, full, "", exchange)
	b := newBroker(t, rabbitmq.Config{URL: url})
	deliver(t, b, event("filler", full, nil))
	const tries = 3
	for range tries {
		if err := publishOne(t, b, event("e", exchange+"/", nil)); !relay.IsUnavailable(err) {
			t.Fatalf("%v, want unavailable", err)
		}
	}
	deliver(t, b, event("last", sibling, nil)) // confirmed after the copies
	if copies := len(far.read(t, sibling)) - 1; copies != tries {
		t.Errorf("%d copies after %d tries", copies, tries)
	}
}
