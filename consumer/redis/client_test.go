package redis_test

import (
	"context"
	"crypto/rand"
	"os"
	"testing"
	"time"

	broker "github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/consumertest"
	"github.com/postrider/postrider/consumer/redis"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestClient(t *testing.T) {
	consumertest.Run(t, consumertest.Harness{New: newSource, Caps: consumertest.Caps{Ordered: true, Tombstones: true}})
}

func newSource(t testing.TB) *consumertest.Source {
	server, stream := testenv.Redis(t), rand.Text()
	b, err := broker.New(broker.Config{URL: server.URL()})
	testutil.Must(t, err)
	t.Cleanup(func() { b.Close(t.Context()) })
	proxies := map[consumer.Client]*testenv.FaultProxy{}
	return &consumertest.Source{
		Broker: b, Destination: stream,
		Open: func(t testing.TB) consumer.Client {
			proxy := testenv.Proxy(t, server.Addr())
			c := open(t, broker.Config{URL: proxy.URL(t, server.URL())}, stream)
			proxies[c] = proxy
			return c
		},
		OpenClustered: func(t testing.TB) (consumer.Client, func(...string)) {
			url, isolate := testenv.MockCluster(t, server.URL(), server.Addr())
			return open(t, broker.Config{URL: url}, stream), isolate
		},
		Kill: func(c consumer.Client) { proxies[c].Refuse() },
		Cut: func() {
			for _, p := range proxies {
				p.Cut()
			}
		},
	}
}

func open(t testing.TB, server broker.Config, stream string) *redis.Client {
	t.Helper()
	server.ConnectTimeout = time.Minute
	c, err := redis.New(redis.Config{Connect: server.Connect, Stream: stream, Group: "billing", Lease: time.Second})
	testutil.Must(t, err)
	t.Cleanup(func() { c.Close(context.Background()) })
	return c
}
