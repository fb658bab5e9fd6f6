package amqp10_test

import (
	"context"
	"crypto/rand"
	"math"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	broker "github.com/postrider/postrider/broker/amqp10"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/amqp10"
	"github.com/postrider/postrider/consumer/consumertest"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/servicebustest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

const patience = 3 * time.Minute

func TestClient_Artemis(t *testing.T) {
	t.Parallel()
	run(t, consumertest.Caps{Ordered: true, DeliveryLimit: 10}, func(t testing.TB) place { return realQueue(t, testenv.Artemis(t).URL(), nil) })
}

func TestClient_RabbitMQ(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, kind := range []string{"quorum", "classic"} {
		t.Run(kind, func(t *testing.T) {
			arguments := map[string]any{"x-queue-type": kind, "x-single-active-consumer": true}
			if kind == "quorum" {
				arguments["x-delivery-limit"] = int32(math.MaxInt32)
			}
			run(t, consumertest.Caps{Ordered: true, DeliveryLimit: 20}, func(t testing.TB) place { return realQueue(t, rabbitMQ(t), arguments) })
		})
	}
}

func TestClient_ServiceBusMockWithSessions(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	run(t, consumertest.Caps{Ordered: true}, func(t testing.TB) place {
		_, p := mockQueue(t, servicebustest.Config{}, true)
		p.cfg.Sessions = 64 // one case holds 50 events without a key
		return p
	})
}

func TestClient_ServiceBusMockWithoutSessions(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	run(t, consumertest.Caps{}, func(t testing.TB) place {
		_, p := mockQueue(t, servicebustest.Config{Lock: 4 * time.Second}, false) // a killed client's locks run out
		return p
	})
}

// place is a queue at a server.
type place struct {
	addr string
	// url returns the server's URL with another address.
	url func(addr string) string
	cfg amqp10.Config
}

func run(t *testing.T, caps consumertest.Caps, newPlace func(testing.TB) place) {
	caps.Tombstones = true
	consumertest.Run(t, consumertest.Harness{
		New: func(t testing.TB) *consumertest.Source {
			p := newPlace(t)
			proxies := map[consumer.Client]*testenv.FaultProxy{}
			return &consumertest.Source{
				Broker: p.broker(t), Destination: p.cfg.Queue,
				Open: func(t testing.TB) consumer.Client {
					proxy, cfg := testenv.Proxy(t, p.addr), p.cfg
					cfg.URL = p.url(proxy.Addr())
					c := open(t, cfg)
					proxies[c] = proxy
					return c
				},
				OpenClustered: func(t testing.TB) (consumer.Client, func(...string)) {
					if !strings.HasPrefix(p.cfg.URL, "amqp10://") {
						t.Skip("Service Bus has one host")
					}
					nodes, isolate := testenv.MockCluster(t, p.cfg.URL, p.addr)
					c := open(t, amqp10.Config{URL: nodes, Queue: p.cfg.Queue, ConnectTimeout: 4 * time.Second})
					const beginSession = "\x00\x53\x11" // all that Artemis is asked
					return c, func(words ...string) { isolate(append(words, beginSession)...) }
				},
				Kill: func(c consumer.Client) { proxies[c].Refuse() },
				Cut: func() {
					for _, proxy := range proxies {
						proxy.Cut()
					}
				},
			}
		},
		Caps: caps,
	})
}

func rabbitMQ(t testing.TB) string {
	return strings.Replace(testenv.RabbitMQ(t).URL(), "amqp://", "amqp10://", 1)
}

func realQueue(t testing.TB, serverURL string, arguments map[string]any) place {
	t.Helper()
	u, err := url.Parse(serverURL)
	testutil.Must(t, err)
	conn, err := amqp10conn.Dial(t.Context(), amqp10conn.Settings{URL: serverURL, Timeout: patience})
	testutil.Must(t, err)
	defer conn.Close()
	name := "q-" + rand.Text()
	testutil.Must(t, conn.CreateQueue(name, arguments))
	return place{u.Host, func(addr string) string { return strings.Replace(serverURL, u.Host, addr, 1) }, amqp10.Config{URL: serverURL, Queue: name}}
}

func mockQueue(t testing.TB, cfg servicebustest.Config, sessions bool) (*servicebustest.Server, place) {
	bus := servicebustest.Start(t, cfg)
	bus.CreateQueue("orders", sessions)
	return bus, place{bus.Addr(), bus.ConnectionString, amqp10.Config{URL: bus.ConnectionString(bus.Addr()), Queue: "orders", Shared: !sessions}}
}

func (p place) broker(t testing.TB) *broker.Broker {
	t.Helper()
	b, err := broker.New(broker.Config{URL: p.url(p.addr), TLS: broker.TLS(p.cfg.TLS)})
	testutil.Must(t, err)
	t.Cleanup(func() { b.Close(context.Background()) })
	return b
}

func open(t testing.TB, cfg amqp10.Config) *amqp10.Client {
	t.Helper()
	c, err := amqp10.New(cfg)
	testutil.Must(t, err)
	t.Cleanup(func() { c.Close(context.Background()) })
	return c
}
