package memory_test

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/consumertest"
	"github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/wire"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestClient(t *testing.T) {
	consumertest.Run(t, consumertest.Harness{
		New: func(testing.TB) *consumertest.Source {
			q := memory.New(2 * time.Second)
			return &consumertest.Source{
				Broker: sender{q}, Destination: "events",
				Open: func(testing.TB) consumer.Client { return &cold{Client: q.Open()} },
				Kill: func(c consumer.Client) { _ = c.Close(t.Context()) },
			}
		},
		Caps: consumertest.Caps{Ordered: true, Tombstones: true},
	})
}

// cold fails its first Receive, as the contract allows and as a real server makes a client
// do now and then: a case of the suite that cannot bear that fails here each time.
type cold struct {
	*memory.Client
	called bool
}

func (c *cold) Receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	if !c.called {
		c.called = true
		return nil, errors.New("the server is starting")
	}
	return c.Client.Receive(ctx, limit)
}

// sender is a broker that sends to a queue.
type sender struct{ queue *memory.Queue }

func (s sender) Publish(_ context.Context, events []driver.Event) []error {
	for _, e := range events {
		s.queue.Send(e.Destination, wire.Message{Headers: e.Headers, ContentType: e.ContentType, Payload: e.Payload})
	}
	return make([]error, len(events))
}

func (sender) Close(context.Context) error { return nil }
