package rabbitmq_test

import (
	"crypto/rand"
	"math"
	"os"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	broker "github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/consumertest"
	"github.com/postrider/postrider/consumer/rabbitmq"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestClient_QuorumQueue(t *testing.T) { consumertest.Run(t, harness(safe(amqp.QueueTypeQuorum))) }

func TestClient_ClassicQueue(t *testing.T) {
	tier.Full(t)
	consumertest.Run(t, harness(safe(amqp.QueueTypeClassic)))
}

func TestClient_StockClassicQueue(t *testing.T) {
	tier.Full(t)
	consumertest.Run(t, harness(nil))
}

// lockedQuorum is a queue that create_queue of schema 8 has made.
var lockedQuorum = amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum, "x-delivery-limit": math.MaxInt32}

func TestClient_LockedQuorumQueue(t *testing.T) {
	tier.Full(t)
	consumertest.Run(t, harness(lockedQuorum))
}

func TestClient_ALockedQueueKeepsItsOrderThroughACrash(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartRabbitMQ(t, testenv.RabbitMQConfig{})
	declare(t, server, "billing", true, false, lockedQuorum)
	server.Restart() // a quorum queue that is only seconds old may never answer after a crash
	b, err := broker.New(broker.Config{URL: server.URL(), ConnectTimeout: patience, Heartbeat: patience})
	testutil.Must(t, err)
	defer b.Close(t.Context())
	for _, id := range []string{"0", "1", "2", "3"} {
		testutil.Must(t, b.Publish(t.Context(), []driver.Event{{Identity: id, Destination: "billing", Payload: []byte(id)}})[0])
	}
	c := open(t, rabbitmq.Config{Queue: "billing", Dial: dial(server.URL()), Prefetch: 2})
	defer closed(t, c)
	receive(t, c)
	receive(t, c)
	server.Kill()
	server.Start()
	var got string
	for range 4 {
		d := receive(t, c)
		got += string(d.Payload)
		testutil.Must(t, d.Receipt.Ack(t.Context()))
	}
	if got != "0123" {
		t.Errorf("the order is %s", got)
	}
}

func harness(arguments amqp.Table) consumertest.Harness {
	return consumertest.Harness{
		New: func(t testing.TB) *consumertest.Source {
			server := testenv.RabbitMQ(t)
			queue := newQueue(t, arguments)
			b, err := broker.New(broker.Config{URL: server.URL()})
			testutil.Must(t, err)
			t.Cleanup(func() { b.Close(t.Context()) })
			proxies := map[consumer.Client]*testenv.FaultProxy{}
			return &consumertest.Source{
				Broker: b, Destination: queue,
				Open: func(t testing.TB) consumer.Client {
					proxy := testenv.Proxy(t, server.Addr())
					c := open(t, rabbitmq.Config{Queue: queue, Dial: dial(proxy.URL(t, server.URL()))})
					proxies[c] = proxy
					return c
				},
				OpenClustered: func(t testing.TB) (consumer.Client, func(...string)) {
					url, isolate := testenv.MockCluster(t, server.URL(), server.Addr())
					nodes := broker.Config{URL: url, Heartbeat: 3 * time.Second}
					return open(t, rabbitmq.Config{Queue: queue, Dial: func() (*amqp.Connection, error) { return nodes.Connect(t.Context()) }}), isolate
				},
				Kill: func(c consumer.Client) { proxies[c].Refuse() },
				Cut: func() {
					for _, p := range proxies {
						p.Cut()
					}
				},
			}
		},
		Caps: consumertest.Caps{Ordered: true, Tombstones: true, DeliveryLimit: defaultDeliveryLimit},
	}
}

// safe returns the arguments that the manual asks for.
func safe(kind string) amqp.Table {
	arguments := amqp.Table{amqp.QueueTypeArg: kind, amqp.SingleActiveConsumerArg: true}
	if kind == amqp.QueueTypeQuorum {
		arguments["x-delivery-limit"] = math.MaxInt32
	}
	return arguments
}

func open(t testing.TB, cfg rabbitmq.Config) *rabbitmq.Client {
	t.Helper()
	c, err := rabbitmq.New(cfg)
	testutil.Must(t, err)
	return c
}

func dial(url string) func() (*amqp.Connection, error) {
	return func() (*amqp.Connection, error) {
		return amqp.DialConfig(url, amqp.Config{Heartbeat: 10 * time.Second, Locale: "en_US"})
	}
}

// newQueue makes a queue with a name of its own, which goes with the test.
func newQueue(t testing.TB, arguments amqp.Table) string {
	t.Helper()
	name := "q-" + rand.Text()
	admin(t, func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, arguments)
		return err
	})
	return name
}

// admin does something on a connection that passes no proxy.
func admin(t testing.TB, do func(*amqp.Channel) error) {
	t.Helper()
	adminOn(t, testenv.RabbitMQ(t), do)
}

func adminOn(t testing.TB, server *testenv.RabbitMQServer, do func(*amqp.Channel) error) {
	t.Helper()
	conn, err := amqp.Dial(server.URL())
	testutil.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testutil.Must(t, err)
	testutil.Must(t, do(ch))
}
