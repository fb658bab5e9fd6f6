package eventbridge_test

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	api "github.com/aws/aws-sdk-go-v2/service/eventbridge"
	"github.com/aws/aws-sdk-go-v2/service/eventbridge/types"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/eventbridge"
	"github.com/postrider/postrider/broker/aws/internal/awstest"
	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(awstest.Run(m)) }

// TestBroker reads from a queue that is the target of the bus's rule.
func TestBroker(t *testing.T) { brokertest.Run(t, harness()) }

func BenchmarkPublish(b *testing.B) { brokertest.Bench(b, harness()) }

func harness() brokertest.Harness {
	return brokertest.Harness{
		New:    func(t testing.TB) *brokertest.Target { return newTarget(t, testenv.Moto(t).URL()) },
		Faulty: newFaulty,
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return eventbridge.New(aws.Config{Endpoint: testenv.Moto(t).URL(), CAFile: ca})
		},
		Dropping: newDropping,
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, aws.Config{Endpoint: "http://" + testenv.UnusedAddr(t)})
		},
		Light: true, // moto answers some hundred requests a second
		Caps:  brokertest.Caps{Headers: true, Tombstones: true, MaxBytes: 1 << 20},
	}
}

// newFaulty breaks only its own connections to the shared server. A restart is left out,
// because moto forgets its buses.
func newFaulty(t testing.TB) *brokertest.Faulty {
	server := testenv.Moto(t)
	proxy := testenv.Proxy(t, server.Addr())
	return adaptertest.Behind(proxy, newTarget(t, proxy.URL(t, server.URL())), nil)
}

func newTarget(t testing.TB, endpoint string) *brokertest.Target {
	t.Helper()
	queue := newBus(t, `{"source":["postrider"]}`)
	return &brokertest.Target{
		Broker:      newBroker(t, aws.Config{Endpoint: endpoint}),
		Destination: queue.Name,
		Read:        func(t testing.TB) []brokertest.Received { return readAll(t, queue) },
	}
}

// newDropping has a bus whose only rule is disabled.
func newDropping(t testing.TB, accept bool) (*brokertest.Target, func()) {
	server := testenv.Moto(t).URL()
	d, client := newTarget(t, server), api.NewFromConfig(awstest.Config(server))
	d.Broker = newBroker(t, aws.Config{Endpoint: server, AcceptDrops: accept})
	_, err := client.DisableRule(t.Context(), &api.DisableRuleInput{EventBusName: &d.Destination, Name: &d.Destination})
	testutil.Must(t, err)
	return d, func() {
		_, err := client.EnableRule(t.Context(), &api.EnableRuleInput{EventBusName: &d.Destination, Name: &d.Destination})
		testutil.Must(t, err)
	}
}

// newBroker gives the emulator the time that it takes on a busy machine.
func newBroker(t testing.TB, cfg aws.Config) *eventbridge.Broker {
	t.Helper()
	cfg.ConnectTimeout, cfg.RequestTimeout = time.Minute, time.Minute
	return adaptertest.Open(t, eventbridge.New, cfg)
}

// newBus makes a bus with a rule that sends the matching events to a queue of the same name.
func newBus(t testing.TB, pattern string) *awstest.Queue {
	t.Helper()
	server := testenv.Moto(t).URL()
	queue, client := awstest.NewQueue(t, server, "", nil), api.NewFromConfig(awstest.Config(server))
	_, err := client.CreateEventBus(t.Context(), &api.CreateEventBusInput{Name: &queue.Name})
	testutil.Must(t, err)
	_, err = client.PutRule(t.Context(), &api.PutRuleInput{EventBusName: &queue.Name, Name: &queue.Name, EventPattern: &pattern})
	testutil.Must(t, err)
	_, err = client.PutTargets(t.Context(), &api.PutTargetsInput{EventBusName: &queue.Name, Rule: &queue.Name, Targets: []types.Target{
		{Id: &queue.Name, Arn: new("arn:aws:sqs:eu-west-1:" + awstest.Account + ":" + queue.Name)},
	}})
	testutil.Must(t, err)
	return queue
}

func readAll(t testing.TB, queue *awstest.Queue) []brokertest.Received {
	t.Helper()
	var out []brokertest.Received
	for _, delivered := range queue.Messages(t) {
		var e struct{ Detail json.RawMessage }
		testutil.Must(t, json.Unmarshal([]byte(*delivered.Body), &e))
		m, err := eventbridge.Read(e.Detail)
		testutil.Must(t, err)
		out = append(out, brokertest.Received{ID: m.Headers["ce-id"], Headers: m.Headers, ContentType: m.ContentType, Payload: m.Payload})
	}
	return out
}
