package redis_test

import (
	"os"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestBroker(t *testing.T) { brokertest.Run(t, harness()) }

// TestBroker_Sentinel runs the suite on a master that the broker finds through
// sentinels. Each event waits for the master's replica.
func TestBroker_Sentinel(t *testing.T) {
	tier.Full(t)
	master := testenv.StartRedis(t, testenv.RedisConfig{})
	master.Replica(t)
	cfg := viaSentinels(master.Sentinel(t).Addr(), master.Sentinel(t).Addr(), master.Sentinel(t).Addr())
	cfg.MaxEventBytes, cfg.WaitReplicas, cfg.WaitTimeout = maxBytes, 1, time.Minute
	h := harness()
	h.New = func(t testing.TB) *brokertest.Target { return newTarget(t, master, cfg) }
	h.Faulty = func(t testing.TB) *brokertest.Faulty {
		server := testenv.StartRedis(t, testenv.RedisConfig{AppendOnly: true})
		proxy := testenv.Proxy(t, server.Addr())
		return behind(proxy, server, newTarget(t, server, viaSentinels(server.SentinelVia(t, proxy.Addr()).Addr())))
	}
	h.Unreachable = func(t testing.TB) relay.Broker { return newBroker(t, viaSentinels(testenv.UnusedAddr(t))) }
	brokertest.Run(t, h)
}

func BenchmarkPublish(b *testing.B) {
	h := harness()
	h.Raw = rawPublish(testenv.Redis(b).Client(b))
	brokertest.Bench(b, h)
}

func harness() brokertest.Harness {
	return brokertest.Harness{
		New: func(t testing.TB) *brokertest.Target {
			return newTarget(t, testenv.Redis(t), redis.Config{URL: testenv.Redis(t).URL(), MaxEventBytes: maxBytes})
		},
		Faulty: newFaulty,
		Dropping: func(t testing.TB, accept bool) (*brokertest.Target, func()) {
			server := testenv.StartRedis(t, testenv.RedisConfig{Extra: "maxmemory 100mb\nmaxmemory-policy allkeys-lru"})
			return newTarget(t, server, redis.Config{URL: server.URL(), AcceptDrops: accept}),
				func() { server.Do(t, "CONFIG", "SET", "maxmemory-policy", "volatile-lru") }
		},
		Clustered: func(t testing.TB) (*brokertest.Target, func(...string)) {
			server := testenv.Redis(t)
			url, isolate := testenv.MockCluster(t, server.URL(), server.Addr())
			return newTarget(t, server, redis.Config{URL: url}), isolate
		},
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return redis.New(redis.Config{URL: testenv.Redis(t).URL(), TLS: redis.TLS{CAFile: ca}})
		},
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, redis.Config{URL: "redis://" + testenv.UnusedAddr(t)})
		},
		Caps: brokertest.Caps{Ordered: true, Headers: true, Tombstones: true, Batched: true, MaxBytes: maxBytes},
	}
}

// maxBytes is max_event_bytes of the suite's brokers; the server takes more.
const maxBytes = 2 << 20

// newFaulty puts a proxy between the broker and a server of its own; what is read
// comes past the proxy.
func newFaulty(t testing.TB) *brokertest.Faulty {
	server := testenv.StartRedis(t, testenv.RedisConfig{AppendOnly: true})
	proxy := testenv.Proxy(t, server.Addr())
	d := newTarget(t, server, redis.Config{URL: proxy.URL(t, server.URL())})
	return behind(proxy, server, d)
}

// behind gives a target the faults of its server and of the proxy in front of it.
func behind(proxy *testenv.FaultProxy, server *testenv.RedisServer, d *brokertest.Target) *brokertest.Faulty {
	return adaptertest.Behind(proxy, d, func() { server.Kill(); server.Start() })
}
