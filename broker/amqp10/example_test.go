package amqp10_test

import (
	"context"
	"fmt"

	"github.com/postrider/postrider/broker/amqp10"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// This relays one event to the Artemis queue "orders". The outbox is in memory here.
// An application passes the broker to postrider.Config or relay.Config in the same way.
func ExampleNew() {
	ctx := context.Background()
	broker, err := amqp10.New(amqp10.Config{URL: "amqp10://artemis:artemis@localhost:5672"})
	if err != nil {
		panic(err)
	}
	defer broker.Close(ctx)

	store := memory.New(memory.Config{})
	store.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: "42"}, Type: "order.placed", Payload: []byte(`{"cents":999}`)})
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "shop", Store: store}},
		Brokers:   map[string]relay.Broker{"default": broker},
		Routes:    []relay.Route{{Topic: "*"}},
	})
	if err != nil {
		panic(err)
	}
	report, err := r.Drain(ctx)
	if err != nil {
		panic(err)
	}
	fmt.Println(report.Delivered, "delivered")
}
