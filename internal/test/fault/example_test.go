package fault_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// The first publish reaches the broker, but its acknowledgement is lost.
func ExampleNewBroker() {
	injector := fault.New(fault.Script{{Method: "Publish", Call: 1, Fault: fault.Fault{Lost: errors.New("ack lost")}}}.Plan())
	server := memory.NewBroker(memory.ServerConfig{})
	broker := fault.NewBroker(server, injector)

	events := []relay.Event{{Identity: "1", Topic: "orders", Destination: "orders"}}
	for range 2 {
		err := broker.Publish(context.Background(), events)[0]
		fmt.Println("failed:", err != nil, "copies:", len(server.Log()))
	}
	// Output:
	// failed: true copies: 1
	// failed: false copies: 2
}
