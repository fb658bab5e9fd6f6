package driver_test

import (
	"context"
	"fmt"

	"github.com/postrider/postrider/relay/driver"
)

// printer is the smallest broker. It accepts every event.
type printer struct{}

func (printer) Publish(_ context.Context, events []driver.Event) []error {
	for _, e := range events {
		fmt.Printf("%s: %s\n", e.Destination, e.Payload)
	}
	return make([]error, len(events))
}

func (printer) Close(context.Context) error { return nil }

func ExampleBroker() {
	var broker driver.Broker = printer{}
	results := broker.Publish(context.Background(), []driver.Event{{Destination: "orders", Payload: []byte(`{"id":17}`)}})
	fmt.Println(results)
	// Output:
	// orders: {"id":17}
	// [<nil>]
}
