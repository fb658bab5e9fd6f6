package mqtt_test

import (
	"context"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestConnect_Unanswered: a server that answers pings and acknowledges nothing is
// left by itself for another connection, long before it owes all that it may.
func TestConnect_Unanswered(t *testing.T) {
	t.Parallel()
	server := testenv.Mosquitto(t)
	proxy := testenv.Proxy(t, server.Addr())
	b := newBroker(t, mqtt.Config{URL: proxy.URL(t, server.URL()), KeepAlive: time.Second})
	accepted := func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		return b.Publish(ctx, []relay.Event{event("e", "unanswered", nil)})[0] == nil
	}
	adaptertest.WaitFor(t, "an event is accepted", accepted)
	const pingResp = 0xd0
	proxy.Mute(func(reply []byte) bool { return reply[0] == pingResp && len(reply) == 2 })
	adaptertest.WaitFor(t, "an event is accepted on another connection", accepted)
}
