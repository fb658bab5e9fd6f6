package amqp10_test

import (
	"os"
	"testing"

	"github.com/postrider/postrider/broker/amqp10"
	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/servicebustest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// CI leaves out the faults that take long: TestBroker_ArtemisUnderAllFaults has them.
func TestBroker_Artemis(t *testing.T) {
	t.Parallel()
	h := artemisHarness()
	h.Light = true
	h.Faulty = func(t testing.TB) *brokertest.Faulty {
		f := behindProxy(t, artemis(t), nil)
		f.Mute = nil
		return f
	}
	brokertest.Run(t, h)
}

func TestBroker_ArtemisUnderAllFaults(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	h := artemisHarness()
	h.Light = true
	h.Restartable = func(t testing.TB) *brokertest.Faulty {
		own := testenv.StartArtemis(t)
		return behindProxy(t, server{own.URL(), own.Addr()}, func() { own.Kill(); own.Start() })
	}
	brokertest.Run(t, h)
}

func TestBroker_RabbitMQ(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	h := harness(rabbitMQ)
	h.Caps.MaxBytes = testenv.RabbitMQMaxMessage
	h.Restartable = func(t testing.TB) *brokertest.Faulty {
		own := testenv.StartRabbitMQ(t, testenv.RabbitMQConfig{})
		f := behindProxy(t, overAMQP10(t, own), func() { own.Kill(); own.Start() })
		own.Sync(t)
		return f
	}
	brokertest.Run(t, h)
}

func TestBroker_ServiceBusMock(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	brokertest.Run(t, brokertest.Harness{
		New: func(t testing.TB) *brokertest.Target {
			bus := newBus(t, servicebustest.Config{})
			return busTarget(t, bus, bus.Addr())
		},
		Faulty: func(t testing.TB) *brokertest.Faulty {
			bus := newBus(t, servicebustest.Config{})
			proxy := testenv.Proxy(t, bus.Addr())
			return adaptertest.Behind(proxy, busTarget(t, bus, proxy.Addr()), nil)
		},
		Light: true,
		Caps:  brokertest.Caps{Ordered: true, Headers: true, Tombstones: true, Dedup: true, MaxBytes: servicebustest.MaxMessageBytes},
	})
}

func BenchmarkPublish_Artemis(b *testing.B)  { bench(b, artemis) }
func BenchmarkPublish_RabbitMQ(b *testing.B) { bench(b, rabbitMQ) }

func bench(b *testing.B, find func(testing.TB) server) {
	h := harness(find)
	h.Raw = rawPublish(b, find(b))
	brokertest.Bench(b, h)
}

func artemisHarness() brokertest.Harness {
	h := harness(artemis)
	h.Spoil = func(e *relay.Event) { e.Headers = map[string]string{"_AMQ_SCHED_DELIVERY": "1"} } // it has no size limit
	return h
}

func harness(find func(testing.TB) server) brokertest.Harness {
	return brokertest.Harness{
		New:    func(t testing.TB) *brokertest.Target { return newTarget(t, find(t), find(t).url) },
		Faulty: func(t testing.TB) *brokertest.Faulty { return behindProxy(t, find(t), nil) },
		Clustered: func(t testing.TB) (*brokertest.Target, func(...string)) {
			server := find(t)
			url, isolate := testenv.MockCluster(t, server.url, server.addr)
			return newTarget(t, server, url), isolate
		},
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return amqp10.New(amqp10.Config{URL: find(t).url, TLS: amqp10.TLS{CAFile: ca}})
		},
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, amqp10.Config{URL: "amqp10://" + testenv.UnusedAddr(t)})
		},
		Caps: brokertest.Caps{Ordered: true, Headers: true, Tombstones: true},
	}
}
