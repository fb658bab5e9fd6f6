package rabbitmq_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/rabbitmq"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestQueue_WithADeliveryLimitIsRefusedAndKeepsItsMessages(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	if !limitsDeliveries(t, server) {
		t.Skip("RabbitMQ 3 has no default delivery limit")
	}
	for _, c := range []struct {
		limit          any
		shared, lifted bool
		remedy         string
	}{
		{remedy: "delivery_limit_lifted"},
		{shared: true, remedy: "delivery_limit_lifted"},
		{limit: 50, remedy: "x-delivery-limit: 2147483647"},
		{limit: -1},
		{lifted: true},
	} {
		arguments := amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, amqp.SingleActiveConsumerArg: !c.shared}
		if c.limit != nil {
			arguments["x-delivery-limit"] = c.limit
		}
		queue := newQueue(t, arguments)
		send(t, queue)
		client := open(t, rabbitmq.Config{Queue: queue, Dial: dial(server.URL()), Shared: c.shared, DeliveryLimitLifted: c.lifted})
		_, err := client.Receive(t.Context(), 1)
		closed(t, client)
		if (err != nil) != (c.remedy != "") || !strings.Contains(errclass.HintOf(err), c.remedy) {
			t.Errorf("%+v: %v (hint: %s)", c, err, errclass.HintOf(err))
		}
		awaitNoConsumer(t, server, queue)
		client = open(t, rabbitmq.Config{Queue: queue, Dial: dial(server.URL()), Shared: c.shared, DeliveryLimitLifted: true})
		if count := receive(t, client).Properties["x-delivery-count"]; c.remedy != "" && count != "" && count != "0" {
			t.Errorf("%+v: the refusal has used %s deliveries", c, count)
		}
		closed(t, client)
	}
}

// The login may only read, so the client cannot know that the queue has the default limit.
func TestQueue_ALimitThatCannotBeReadIsNotUsedUp(t *testing.T) {
	t.Parallel()
	server, user := testenv.RabbitMQ(t), rand.Text()
	if !limitsDeliveries(t, server) {
		t.Skip("RabbitMQ 3 has no default delivery limit")
	}
	server.Eval(t, fmt.Sprintf(`rabbit_auth_backend_internal:add_user(<<%[1]q>>, <<%[1]q>>, <<"test">>),
				rabbit_auth_backend_internal:set_permissions(<<%[1]q>>, <<"/">>, <<"">>, <<"">>, <<".*">>, <<"test">>).`, user))
	queue := newQueue(t, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, amqp.SingleActiveConsumerArg: true})
	const messages = 5
	admin(t, func(ch *amqp.Channel) (err error) {
		for i := 0; i < messages && err == nil; i++ {
			err = ch.Publish("", queue, false, false, amqp.Publishing{MessageId: fmt.Sprint(i)})
		}
		return errors.Join(err, ch.Close())
	})
	proxy := testenv.Proxy(t, server.Addr())
	reader := url.URL{Scheme: "amqp", User: url.UserPassword(user, user), Host: proxy.Addr()}
	cfg := rabbitmq.Config{Queue: queue, Dial: dial(reader.String())}
	c := open(t, cfg)
	defer closed(t, c)
	held := receive(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for breaks := 0; ; breaks++ {
		proxy.Cut()
		<-held.Lost
		deliveries, err := c.Receive(ctx, messages)
		for (err != nil || isLost(deliveries[0])) && ctx.Err() == nil && !strings.Contains(fmt.Sprint(err), "takes no more") {
			deliveries, err = c.Receive(ctx, messages)
		}
		if err != nil || breaks > defaultDeliveryLimit {
			if !strings.Contains(fmt.Sprint(err), "delivery-limit") {
				t.Fatalf("after %d breaks: %v", breaks, err)
			}
			break
		}
		held = deliveries[0]
	}
	restarted := open(t, cfg)
	defer closed(t, restarted)
	for want := range messages {
		d := receive(t, restarted)
		if testutil.Must(t, d.Receipt.Ack(t.Context())); d.ID != fmt.Sprint(want) {
			t.Fatalf("message %s in place of %d", d.ID, want)
		}
	}
}

func isLost(d consumer.Delivery) bool {
	select {
	case <-d.Lost:
		return true
	default:
		return false
	}
}
