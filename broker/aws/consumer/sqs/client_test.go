package sqs_test

import (
	"os"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/consumer/sqs"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/broker/aws/sns"
	broker "github.com/postrider/postrider/broker/aws/sqs"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/consumertest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
)

func TestMain(m *testing.M) { os.Exit(awstest.Run(m)) }

// TestClient receives what the relay sent to a topic that the queue subscribes to, with
// SNS's envelope around it. TestMessage has the other ways.
func TestClient(t *testing.T) { consumertest.Run(t, harness(".fifo", byTopic(false))) }

func TestClient_StandardQueue(t *testing.T) {
	tier.Soak(t)
	consumertest.Run(t, harness("", byQueue))
}

// way is how events reach a queue: a broker and what they are addressed to.
type way func(t testing.TB, server string, queue *awstest.Queue) (driver.Broker, string)

func byQueue(t testing.TB, server string, queue *awstest.Queue) (driver.Broker, string) {
	b, err := broker.New(reach(server))
	testutil.Must(t, err)
	return b, queue.URL
}

func byTopic(raw bool) way {
	return func(t testing.TB, server string, queue *awstest.Queue) (driver.Broker, string) {
		b, err := sns.New(reach(server))
		testutil.Must(t, err)
		return b, awstest.NewTopic(t, server, queue, raw)
	}
}

// reach gives the emulator the time that it takes on a busy machine.
func reach(endpoint string) aws.Config {
	return aws.Config{Endpoint: endpoint, ConnectTimeout: time.Minute, RequestTimeout: time.Minute}
}

func harness(ending string, sender way) consumertest.Harness {
	return consumertest.Harness{
		New: func(t testing.TB) *consumertest.Source {
			server := testenv.Moto(t)
			queue := awstest.NewQueue(t, server.URL(), ending, nil)
			b, destination := sender(t, server.URL(), queue)
			t.Cleanup(func() { b.Close(t.Context()) })
			proxies := map[consumer.Client]*testenv.FaultProxy{}
			return &consumertest.Source{
				Broker: b, Destination: destination,
				Open: func(t testing.TB) consumer.Client {
					proxy := testenv.Proxy(t, server.Addr())
					c := open(t, queue.Name, proxy.URL(t, server.URL()))
					proxies[c] = proxy
					return c
				},
				Kill: func(c consumer.Client) { proxies[c].Refuse() },
				Cut: func() {
					for _, p := range proxies {
						p.Cut()
					}
				},
			}
		},
		Caps: consumertest.Caps{Ordered: ending == ".fifo", OneByOne: true, Tombstones: true},
	}
}

func open(t testing.TB, queue, endpoint string) *sqs.Client {
	t.Helper()
	c, err := sqs.New(sqs.Config{AWS: reach(endpoint), Queue: queue, Visibility: 2 * time.Second})
	testutil.Must(t, err)
	return c
}
