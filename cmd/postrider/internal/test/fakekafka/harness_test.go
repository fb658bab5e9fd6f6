package fakekafka

import (
	"cmp"
	"context"
	"net"
	"os"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// newBroker gives the cluster the time that it takes on a busy machine.
func newBroker(t *testing.T, cfg kafka.Config) *kafka.Broker {
	t.Helper()
	cfg.ConnectTimeout, cfg.RequestTimeout = cmp.Or(cfg.ConnectTimeout, time.Minute), cmp.Or(cfg.RequestTimeout, time.Minute)
	b, err := kafka.New(cfg)
	testutil.Must(t, err)
	t.Cleanup(func() { _ = b.Close(context.Background()) })
	return b
}

// event returns a text event of the topic "topic".
func event(id, key, destination string, payload []byte) relay.Event {
	return relay.Event{
		Identity: id, DedupID: id, Topic: "topic", Key: key, Destination: destination,
		ContentType: "text/plain", Payload: payload, Headers: map[string]string{"ce-id": id},
	}
}

func publishOne(t *testing.T, b *kafka.Broker, e relay.Event) error {
	return b.Publish(t.Context(), []relay.Event{e})[0]
}

// through sends every connection to a proxy, whatever address the cluster gives.
func through(proxy *testenv.FaultProxy) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, proxy.Addr())
	}
}
