package mqtt_test

import (
	"sync"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// rawPublish is what the protocol's own client does at its quickest: publishes
// from many goroutines.
func rawPublish(t testing.TB, _ *brokertest.Target, events []relay.Event) {
	t.Helper()
	c, _, err := connect(t.Context(), testenv.Mosquitto(t).URL(), nil)
	if err != nil {
		t.Fatal(err)
	}
	next := make(chan relay.Event)
	var workers sync.WaitGroup
	for range 1000 {
		workers.Go(func() {
			for e := range next {
				msg := &paho.Publish{QoS: 1, Topic: e.Destination, Payload: e.Payload, Properties: &paho.PublishProperties{}}
				msg.Properties.User.Add("id", e.Identity)
				if _, err := c.Publish(t.Context(), msg); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for _, e := range events {
		next <- e
	}
	close(next)
	workers.Wait()
	_ = c.Disconnect(&paho.Disconnect{})
}
