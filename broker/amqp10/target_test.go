package amqp10_test

import (
	"context"
	"crypto/rand"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/broker/amqp10"
	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/internal/test/servicebustest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// server is a real server.
type server struct{ url, addr string }

func artemis(t testing.TB) server {
	shared := testenv.Artemis(t)
	return server{shared.URL(), shared.Addr()}
}

func rabbitMQ(t testing.TB) server { return overAMQP10(t, testenv.RabbitMQ(t)) }

func overAMQP10(t testing.TB, r *testenv.RabbitMQServer) server {
	u, err := url.Parse(r.URL())
	testutil.Must(t, err)
	return server{strings.Replace(r.URL(), "amqp://", "amqp10://", 1), u.Host}
}

func (s server) dial(t testing.TB) *amqp10conn.Conn {
	t.Helper()
	conn, err := amqp10conn.Dial(context.Background(), amqp10conn.Settings{URL: s.url, Timeout: adaptertest.Patience})
	testutil.Must(t, err)
	return conn
}

// queue creates a queue whose name begins with prefix.
func (s server) queue(t testing.TB, prefix string, arguments map[string]any) string {
	t.Helper()
	conn, name := s.dial(t), prefix+rand.Text()
	defer conn.Close()
	testutil.Must(t, conn.CreateQueue(name, arguments))
	return name
}

// drain takes all messages from a queue. It sends a mark, and receives up to that.
func (s server) drain(t testing.TB, queue string) (all []*amqp.Message) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), adaptertest.Patience)
	defer cancel()
	conn, mark := s.dial(t), rand.Text()
	defer conn.Close()
	sender, err := conn.NewSender(queue)
	testutil.Must(t, err)
	address, err := conn.Address(queue)
	testutil.Must(t, err)
	session, err := conn.Session()
	testutil.Must(t, err)
	receiver, err := session.NewReceiver(ctx, address.Name, &amqp.ReceiverOptions{Credit: 1000, SourceCapabilities: address.Capabilities})
	testutil.Must(t, err)
	testutil.Must(t, sender.Send(ctx, &amqp.Message{Header: &amqp.MessageHeader{Durable: true, Priority: 4}, Value: mark}, nil))
	for {
		m, err := receiver.Receive(ctx, nil)
		testutil.Must(t, err)
		testutil.Must(t, receiver.AcceptMessage(ctx, m))
		if m.Value == mark {
			testutil.Must(t, receiver.Close(ctx))
			return all
		}
		all = append(all, m)
	}
}

func newBroker(t testing.TB, cfg amqp10.Config) *amqp10.Broker {
	t.Helper()
	return adaptertest.Open(t, amqp10.New, cfg)
}

// newTarget makes a queue, and a broker that reaches the server at brokerURL.
func newTarget(t testing.TB, s server, brokerURL string) *brokertest.Target {
	queue := s.queue(t, "q-", nil)
	var read []brokertest.Received
	return &brokertest.Target{
		Broker: newBroker(t, amqp10.Config{URL: brokerURL}), Destination: queue,
		Read: func(t testing.TB) []brokertest.Received {
			read = append(read, received(s.drain(t, queue))...)
			return slices.Clone(read)
		},
	}
}

func behindProxy(t testing.TB, s server, restart func()) *brokertest.Faulty {
	proxy := testenv.Proxy(t, s.addr)
	return adaptertest.Behind(proxy, newTarget(t, s, proxy.URL(t, s.url)), restart)
}

func received(messages []*amqp.Message) (all []brokertest.Received) {
	for _, m := range messages {
		id, _ := m.Properties.MessageID.(string)
		read := amqp10conn.Read(m)
		all = append(all, brokertest.Received{ID: id, Headers: read.Headers, ContentType: read.ContentType, Payload: read.Payload})
	}
	return all
}

// newBus starts a mock of Service Bus with the queue "orders", which has sessions.
func newBus(t testing.TB, cfg servicebustest.Config) *servicebustest.Server {
	bus := servicebustest.Start(t, cfg)
	bus.CreateQueue("orders", true)
	return bus
}

func busTarget(t testing.TB, bus *servicebustest.Server, addr string) *brokertest.Target {
	return &brokertest.Target{
		Broker: newBroker(t, amqp10.Config{URL: bus.ConnectionString(addr)}), Destination: "orders",
		Read: func(testing.TB) []brokertest.Received { return received(bus.Messages("orders")) },
	}
}

// rawPublish sends all messages on one link, and then waits for their outcomes.
func rawPublish(b *testing.B, s server) func(testing.TB, *brokertest.Target, []relay.Event) {
	conn := s.dial(b)
	b.Cleanup(conn.Close)
	return func(t testing.TB, d *brokertest.Target, events []relay.Event) {
		sender, err := conn.NewSender(d.Destination)
		testutil.Must(t, err)
		receipts := make([]amqp.SendReceipt, len(events))
		for i, e := range events {
			receipts[i], err = sender.SendWithReceipt(t.Context(), &amqp.Message{
				Header: &amqp.MessageHeader{Durable: true, Priority: 4}, Properties: &amqp.MessageProperties{MessageID: e.DedupID, GroupID: &e.Key},
				ApplicationProperties: map[string]any{"cloudEvents_id": e.Identity}, Data: [][]byte{e.Payload},
			}, nil)
			testutil.Must(t, err)
		}
		for i := range receipts {
			_, err := receipts[i].Wait(t.Context())
			testutil.Must(t, err)
		}
	}
}
