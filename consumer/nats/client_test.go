package nats_test

import (
	"crypto/rand"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	broker "github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/consumertest"
	"github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestClient(t *testing.T) { consumertest.Run(t, harness(sharedServer, 1)) }

// TestClient_Cluster runs the suite on streams with three replicas. The cases connect
// to the nodes in turn, whichever node leads their stream.
func TestClient_Cluster(t *testing.T) {
	tier.Full(t)
	nodes := testenv.StartNATSCluster(t).Nodes
	var turn atomic.Int64
	consumertest.Run(t, harness(func(testing.TB) string { return nodes[int(turn.Add(1))%len(nodes)].URL() }, len(nodes)))
}

func sharedServer(t testing.TB) string { return testenv.NATS(t).URL() }

func harness(url func(t testing.TB) string, replicas int) consumertest.Harness {
	return consumertest.Harness{
		New: func(t testing.TB) *consumertest.Source {
			stream := "S" + rand.Text()
			address := url(t)
			js := connect(t, address)
			makeStream(t, js, jetstream.StreamConfig{Name: stream, Subjects: []string{stream}, Replicas: replicas})
			b, err := broker.New(broker.Config{URL: address})
			testutil.Must(t, err)
			t.Cleanup(func() { b.Close(t.Context()) })
			proxy := testenv.Proxy(t, strings.TrimPrefix(address, "nats://"))
			connections := map[consumer.Client]*natsgo.Conn{}
			return &consumertest.Source{
				Broker: b, Destination: stream, Cut: proxy.Cut,
				Open: func(t testing.TB) consumer.Client {
					own := connect(t, "nats://"+proxy.Addr())
					c, err := nats.New(nats.Config{JetStream: own, Stream: stream, Consumer: "billing", AckWait: 2 * time.Second})
					testutil.Must(t, err)
					connections[c] = own.Conn()
					return c
				},
				OpenClustered: func(t testing.TB) (consumer.Client, func(...string)) {
					nodes, isolate := testenv.MockCluster(t, address, strings.TrimPrefix(address, "nats://"))
					c, err := nats.New(nats.Config{URL: nodes, Stream: stream, Consumer: "billing", AckWait: 2 * time.Second})
					testutil.Must(t, err)
					return c, isolate
				},
				Kill: func(c consumer.Client) { connections[c].Close() },
			}
		},
		Caps: consumertest.Caps{Ordered: true, Tombstones: true},
	}
}

// makeStream repeats its request, because a cluster refuses or drops requests while it
// forms or holds an election.
func makeStream(t testing.TB, js jetstream.JetStream, cfg jetstream.StreamConfig) {
	t.Helper()
	for deadline := time.Now().Add(3 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		_, err := js.CreateStream(t.Context(), cfg)
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("create stream: %v", err)
		}
	}
}

func connect(t testing.TB, url string) jetstream.JetStream {
	t.Helper()
	nc, err := natsgo.Connect(url, natsgo.MaxReconnects(-1), natsgo.ReconnectWait(100*time.Millisecond))
	testutil.Must(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	testutil.Must(t, err)
	return js
}

func BenchmarkApply(b *testing.B) {
	consumertest.Bench(b, harness(sharedServer, 1))
}

func TestNew_URL(t *testing.T) {
	for url, valid := range map[string]bool{
		"nats://127.0.0.1:4222":                        true,
		"127.0.0.1:4222,127.0.0.2":                     true,
		"tls://app:hunter2@127.0.0.1, tls://127.0.0.2": true,
		"":                                 false,
		"nats://":                          false,
		"nats://app:hunter2%zz@127.0.0.1":  false,
		"nats://app:12/hunter2@127.0.0.1":  false,
		"nats://hunter2,hunter2@127.0.0.1": false,
	} {
		client, err := nats.New(nats.Config{URL: url, Stream: "orders", Consumer: "billing"})
		if (err == nil) != valid || err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: got %v, want valid = %v and no password", url, err, valid)
		}
		if err == nil {
			if err := client.Close(t.Context()); err != nil {
				t.Errorf("Close before the first Receive: %v", err)
			}
		}
	}
}
