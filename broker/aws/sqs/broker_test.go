package sqs_test

import (
	"cmp"
	"os"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/broker/aws/sqs"
	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(awstest.Run(m)) }

func TestBroker(t *testing.T) { brokertest.Run(t, harness(".fifo")) }

// TestBroker_Standard leaves out the faults, which are the same in both.
func TestBroker_Standard(t *testing.T) {
	tier.Full(t)
	h := harness("")
	h.Faulty, h.Caps.Ordered, h.Caps.Dedup = nil, false, false
	brokertest.Run(t, h)
}

func BenchmarkPublish(b *testing.B) { brokertest.Bench(b, harness(".fifo")) }

func harness(ending string) brokertest.Harness {
	return brokertest.Harness{
		New:    func(t testing.TB) *brokertest.Target { return newTarget(t, ending, testenv.Moto(t).URL()) },
		Faulty: newFaulty,
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return sqs.New(aws.Config{Endpoint: testenv.Moto(t).URL(), CAFile: ca})
		},
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, aws.Config{Endpoint: "http://" + testenv.UnusedAddr(t)})
		},
		Light: true, // moto answers some hundred requests a second
		Caps:  brokertest.Caps{Ordered: true, Headers: true, Dedup: true, Tombstones: true, MaxBytes: 1 << 20},
	}
}

// newFaulty breaks the way to the server that the others use too, and only its own.
// A restart is left out: moto forgets its queues.
func newFaulty(t testing.TB) *brokertest.Faulty {
	server := testenv.Moto(t)
	proxy := testenv.Proxy(t, server.Addr())
	return adaptertest.Behind(proxy, newTarget(t, ".fifo", proxy.URL(t, server.URL())), nil)
}

func newTarget(t testing.TB, ending, endpoint string) *brokertest.Target {
	t.Helper()
	queue := awstest.NewQueue(t, testenv.Moto(t).URL(), ending, nil)
	return &brokertest.Target{
		Broker:      newBroker(t, aws.Config{Endpoint: endpoint}),
		Destination: queue.Name,
		Read:        func(t testing.TB) []brokertest.Received { return readAll(t, queue) },
	}
}

// newBroker gives the emulator the time that it takes on a busy machine.
func newBroker(t testing.TB, cfg aws.Config) *sqs.Broker {
	t.Helper()
	cfg.ConnectTimeout, cfg.RequestTimeout = time.Minute, cmp.Or(cfg.RequestTimeout, time.Minute)
	return adaptertest.Open(t, sqs.New, cfg)
}

func readAll(t testing.TB, queue *awstest.Queue) []brokertest.Received {
	t.Helper()
	var out []brokertest.Received
	for _, m := range queue.Messages(t) {
		e, err := sqs.Read(m)
		testutil.Must(t, err)
		id, ok := m.Attributes["MessageDeduplicationId"]
		if !ok {
			id = e.Headers["ce-id"]
		}
		out = append(out, brokertest.Received{ID: id, Headers: e.Headers, ContentType: e.ContentType, Payload: e.Payload})
	}
	return out
}
