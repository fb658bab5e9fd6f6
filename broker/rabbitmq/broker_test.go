package rabbitmq_test

import (
	"os"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestBroker(t *testing.T) { brokertest.Run(t, harness()) }

func BenchmarkPublish(b *testing.B) {
	h := harness()
	h.Raw = rawPublish(testenv.RabbitMQ(b).URL())
	brokertest.Bench(b, h)
}

const maxBytes = 2 << 20

func harness() brokertest.Harness {
	return brokertest.Harness{
		New: func(t testing.TB) *brokertest.Target {
			url := testenv.RabbitMQ(t).URL()
			return newTarget(t, url, rabbitmq.Config{URL: url, MaxMessageSize: maxBytes})
		},
		Faulty: func(t testing.TB) *brokertest.Faulty {
			f := newFaulty(t, testenv.RabbitMQ(t))
			f.Restart = nil
			return f
		},
		Restartable: func(t testing.TB) *brokertest.Faulty {
			tier.Full(t) // each start takes seconds of a processor
			server := testenv.StartRabbitMQ(t, testenv.RabbitMQConfig{})
			f := newFaulty(t, server)
			server.Sync(t)
			return f
		},
		Clustered: func(t testing.TB) (*brokertest.Target, func(...string)) {
			server := testenv.RabbitMQ(t)
			url, isolate := testenv.MockCluster(t, server.URL(), server.Addr())
			return newTarget(t, server.URL(), rabbitmq.Config{URL: url}), isolate
		},
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return rabbitmq.New(rabbitmq.Config{URL: testenv.RabbitMQ(t).URL(), TLS: rabbitmq.TLS{CAFile: ca}})
		},
		Dropping: func(t testing.TB, accept bool) (*brokertest.Target, func()) {
			url := testenv.RabbitMQ(t).URL()
			d := newTarget(t, url, rabbitmq.Config{URL: url, AcceptDrops: accept})
			redeclare(t, url, d.Destination, false)
			return d, func() { redeclare(t, url, d.Destination, true) }
		},
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, rabbitmq.Config{URL: "amqp://" + testenv.UnusedAddr(t)})
		},
		Caps: brokertest.Caps{Ordered: true, Headers: true, MaxBytes: maxBytes},
	}
}

// newFaulty puts a proxy between the broker and the server; what is read comes past
// the proxy.
func newFaulty(t testing.TB, server *testenv.RabbitMQServer) *brokertest.Faulty {
	proxy := testenv.Proxy(t, server.Addr())
	d := newTarget(t, server.URL(), rabbitmq.Config{URL: proxy.URL(t, server.URL())})
	f := adaptertest.Behind(proxy, d, func() { server.Kill(); server.Start() })
	f.Mute = nil // TestConnect_Unanswered covers this fault
	return f
}

// redeclare replaces a queue of RabbitMQ by an empty one.
func redeclare(t testing.TB, url, queue string, durable bool) {
	conn, err := amqp.Dial(url)
	testutil.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testutil.Must(t, err)
	_, err = ch.QueueDelete(queue, false, false, false)
	testutil.Must(t, err)
	_, err = ch.QueueDeclare(queue, durable, false, false, false, nil)
	testutil.Must(t, err)
}
