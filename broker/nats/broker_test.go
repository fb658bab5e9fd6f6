package nats_test

import (
	"os"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestBroker(t *testing.T) { brokertest.Run(t, harness()) }

func BenchmarkPublish(b *testing.B) {
	h := harness()
	h.Raw = rawPublish(connect(b, testenv.NATS(b).URL()))
	brokertest.Bench(b, h)
}

// knowsBatches is false when the soak selects an old server.
var knowsBatches = os.Getenv("POSTRIDER_TEST_NATS_VERSION") == ""

func harness() brokertest.Harness {
	return brokertest.Harness{
		New: func(t testing.TB) *brokertest.Target {
			return newTarget(t, testenv.NATS(t).URL(), nats.Config{URL: testenv.NATS(t).URL()})
		},
		Faulty:   newFaulty,
		Dropping: newDropping,
		Clustered: func(t testing.TB) (*brokertest.Target, func(...string)) {
			server := testenv.NATS(t)
			url, isolate := testenv.MockCluster(t, server.URL(), server.Addr())
			return newTarget(t, server.URL(), nats.Config{URL: url}), isolate
		},
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return nats.New(nats.Config{URL: testenv.NATS(t).URL(), TLS: nats.TLS{CAFile: ca}})
		},
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, nats.Config{URL: "nats://" + testenv.UnusedAddr(t)})
		},
		Caps: brokertest.Caps{Ordered: true, Headers: true, Dedup: true, Batched: knowsBatches, MaxBytes: 1 << 20},
	}
}

// newFaulty puts a proxy between the broker and a server of its own; what is read
// comes past the proxy.
func newFaulty(t testing.TB) *brokertest.Faulty {
	server := testenv.StartNATS(t, testenv.NATSConfig{})
	proxy := testenv.Proxy(t, server.Addr())
	d := newTarget(t, server.URL(), nats.Config{URL: proxy.URL(t, server.URL()), PingInterval: 5 * time.Second})
	return adaptertest.Behind(proxy, d, func() { server.Kill(); server.Start() })
}
