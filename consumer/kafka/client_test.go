package kafka_test

import (
	"os"
	"testing"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/consumertest"
	"github.com/postrider/postrider/internal/test/leaktest"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestClient(t *testing.T) { consumertest.Run(t, harness()) }

func BenchmarkApply(b *testing.B) { consumertest.Bench(b, harness()) }

func harness() consumertest.Harness {
	return consumertest.Harness{
		New: func(t testing.TB) *consumertest.Source {
			s := newSource(t, 2)
			return &consumertest.Source{
				Broker: s.broker(t), Destination: s.topic, Cut: s.cut,
				Open: func(t testing.TB) consumer.Client { return s.open(t).Client },
				Kill: s.kill,
			}
		},
		Caps: consumertest.Caps{Ordered: true, Tombstones: true},
	}
}
