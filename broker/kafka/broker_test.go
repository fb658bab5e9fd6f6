package kafka_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/cloudeventstest"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestBroker(t *testing.T) { brokertest.Run(t, harness()) }

func BenchmarkPublish(b *testing.B) {
	h := harness()
	h.Raw = rawPublish(connect(b, testenv.Kafka(b)))
	brokertest.Bench(b, h)
}

func harness() brokertest.Harness {
	return brokertest.Harness{
		New: func(t testing.TB) *brokertest.Target {
			return newTarget(t, testenv.Kafka(t), kafka.Config{URL: testenv.Kafka(t).URL()})
		},
		Faulty: newFaulty,
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return kafka.New(kafka.Config{URL: testenv.Kafka(t).URL(), TLS: kafka.TLS{CAFile: ca}})
		},
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, kafka.Config{URL: "kafka://" + testenv.UnusedAddr(t)})
		},
		Caps: brokertest.Caps{Ordered: true, Headers: true, Tombstones: true, Batched: true, MaxBytes: maxBytes},
	}
}

// newFaulty puts a proxy between the broker and the server; what is read comes past
// it. Only the case that restarts the server gets one of its own: each is a JVM.
func newFaulty(t testing.TB) *brokertest.Faulty {
	server, restart := testenv.Kafka(t), func() { t.Error("the shared server cannot be restarted") }
	if strings.Contains(t.Name(), "restarted") {
		tier.Full(t)
		own := testenv.StartKafka(t)
		server, restart = own, func() { own.Kill(); own.Start() }
	}
	proxy := testenv.Proxy(t, server.Addr())
	cfg := kafka.Config{URL: server.URL(), Dial: through(proxy)}
	if strings.Contains(t.Name(), "no_more_answers") { // it waits for this time to pass
		cfg.RequestTimeout = 10 * time.Second
	}
	d := newTarget(t, server, cfg)
	return adaptertest.Behind(proxy, d, restart)
}

func TestCloudEventsSDK_ReadsTheRecords(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	d := newTarget(t, server, kafka.Config{URL: server.URL()})
	// One partition keeps the records in order.
	cloudeventstest.Run(t, cloudeventstest.Kafka, d.Broker, d.Destination+":0", func() (out []cloudeventstest.Message) {
		for _, r := range read(t, server, d.Destination) {
			m := cloudeventstest.Message{Headers: map[string]string{}, Body: r.Value}
			for _, h := range r.Headers {
				m.Headers[h.Key] = string(h.Value)
			}
			out = append(out, m)
		}
		return out
	})
}
