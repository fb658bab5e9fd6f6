package sns_test

import (
	"os"
	"testing"
	"time"

	api "github.com/aws/aws-sdk-go-v2/service/sns"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/broker/aws/sns"
	"github.com/postrider/postrider/broker/aws/sqs"
	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(awstest.Run(m)) }

// TestBroker reads from a FIFO queue that subscribes to the topic.
func TestBroker(t *testing.T) { brokertest.Run(t, harness()) }

func BenchmarkPublish(b *testing.B) { brokertest.Bench(b, harness()) }

func harness() brokertest.Harness {
	return brokertest.Harness{
		New:    func(t testing.TB) *brokertest.Target { return newTarget(t, testenv.Moto(t).URL()) },
		Faulty: newFaulty,
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return sns.New(aws.Config{Endpoint: testenv.Moto(t).URL(), CAFile: ca})
		},
		Dropping: newDropping,
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, aws.Config{Endpoint: "http://" + testenv.UnusedAddr(t)})
		},
		Light: true, // moto answers some hundred requests a second
		Caps:  brokertest.Caps{Ordered: true, Headers: true, Dedup: true, Tombstones: true, MaxBytes: 256 << 10},
	}
}

// newFaulty breaks the way to the server that the others use too, and only its own.
// A restart is left out: moto forgets its topics.
func newFaulty(t testing.TB) *brokertest.Faulty {
	server := testenv.Moto(t)
	proxy := testenv.Proxy(t, server.Addr())
	return adaptertest.Behind(proxy, newTarget(t, proxy.URL(t, server.URL())), nil)
}

func newTarget(t testing.TB, endpoint string) *brokertest.Target {
	t.Helper()
	server := testenv.Moto(t).URL()
	queue := awstest.NewQueue(t, server, ".fifo", nil)
	awstest.NewTopic(t, server, queue, true)
	return &brokertest.Target{
		Broker:      newBroker(t, aws.Config{Endpoint: endpoint}),
		Destination: queue.Name,
		Read:        func(t testing.TB) []brokertest.Received { return readAll(t, queue) },
	}
}

// newDropping has a topic without a subscriber.
func newDropping(t testing.TB, accept bool) (*brokertest.Target, func()) {
	server := testenv.Moto(t).URL()
	queue := awstest.NewQueue(t, server, ".fifo", nil)
	_, err := api.NewFromConfig(awstest.Config(server)).CreateTopic(t.Context(), &api.CreateTopicInput{Name: &queue.Name, Attributes: map[string]string{"FifoTopic": "true"}})
	testutil.Must(t, err)
	return &brokertest.Target{
		Broker:      newBroker(t, aws.Config{Endpoint: server, AcceptDrops: accept}),
		Destination: queue.Name,
		Read:        func(t testing.TB) []brokertest.Received { return readAll(t, queue) },
	}, func() { awstest.NewTopic(t, server, queue, true) }
}

// newBroker gives the emulator the time that it takes on a busy machine.
func newBroker(t testing.TB, cfg aws.Config) *sns.Broker {
	t.Helper()
	cfg.ConnectTimeout, cfg.RequestTimeout, cfg.Account = time.Minute, time.Minute, awstest.Account
	return adaptertest.Open(t, sns.New, cfg)
}

func readAll(t testing.TB, queue *awstest.Queue) []brokertest.Received {
	t.Helper()
	var out []brokertest.Received
	for _, m := range queue.Messages(t) {
		e, err := sqs.Read(m)
		testutil.Must(t, err)
		out = append(out, brokertest.Received{ID: m.Attributes["MessageDeduplicationId"], Headers: e.Headers, ContentType: e.ContentType, Payload: e.Payload})
	}
	return out
}
