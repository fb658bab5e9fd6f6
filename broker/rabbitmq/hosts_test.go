package rabbitmq_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestConnect_NextHost: a host that takes connections and ends them, as a proxy does
// whose server is down, or says nothing on them, does not stand before the others.
func TestConnect_NextHost(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	queue := (&far{url: server.URL()}).queue(t, nil)
	silent := testenv.Proxy(t, testenv.UnusedAddr(t))
	silent.Pause()
	for name, first := range map[string]string{"hangs up": hangsUp(t), "silent": silent.Addr()} {
		b := newBroker(t, rabbitmq.Config{URL: strings.Replace(server.URL(), server.Addr(), first+","+server.Addr(), 1)})
		adaptertest.WaitFor(t, name, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			return b.Publish(ctx, []relay.Event{event("e", queue, nil)})[0] == nil
		})
	}
}

// hangsUp is a host that ends each connection at once.
func hangsUp(t *testing.T) (addr string) {
	t.Helper()
	return adaptertest.Serve(t, func(net.Conn) {})
}
