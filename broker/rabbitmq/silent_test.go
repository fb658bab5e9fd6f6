package rabbitmq_test

import (
	"context"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestConnect_Unanswered: a server may go on with its heartbeats and answer nothing
// else, not even the close of a channel or of the connection. The broker gives such a
// connection up by itself and makes another.
func TestConnect_Unanswered(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	queue := (&far{url: server.URL()}).queue(t, nil)
	proxy := testenv.Proxy(t, server.Addr())
	b := newBroker(t, rabbitmq.Config{URL: proxy.URL(t, server.URL()), Heartbeat: time.Second})
	deliver(t, b, event("warm", queue, nil))
	const heartbeat = 8
	proxy.Mute(func(reply []byte) bool { return len(reply) == 8 && reply[0] == heartbeat })
	adaptertest.WaitFor(t, "an event is accepted on another connection", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return b.Publish(ctx, []relay.Event{event("e", queue, nil)})[0] == nil
	})
	adaptertest.WaitFor(t, "the silent connection is closed", func() bool { return proxy.Conns() == 1 })
}
