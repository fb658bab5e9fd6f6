package e2e

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

// TestMQTT: the consumer's session outlives its connections. The server writes
// sessions to disk when it is stopped, so it is stopped and not killed.
func TestMQTT(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMosquitto(t, testenv.MosquittoConfig{})
	b, err := mqtt.New(mqtt.Config{URL: server.URL(), RequireSubscriber: true})
	testutil.Must(t, err)
	far{
		broker:  b,
		restart: server.Restart,
		consume: func(ctx context.Context, got func(message)) {
			for ; ctx.Err() == nil; pause(ctx) {
				consumeMQTT(ctx, server.Addr(), got)
			}
		},
	}.run(t)
}

// consumeMQTT reads until the connection is lost.
func consumeMQTT(ctx context.Context, addr string, got func(message)) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return
	}
	defer conn.Close() // the server keeps the session
	lost := make(chan struct{})
	end := sync.OnceFunc(func() { close(lost) })
	c := paho.NewClient(paho.ClientConfig{
		Conn: conn, PacketTimeout: time.Minute,
		OnClientError:      func(error) { end() },
		OnServerDisconnect: func(*paho.Disconnect) { end() },
		OnPublishReceived: []func(paho.PublishReceived) (bool, error){func(p paho.PublishReceived) (bool, error) {
			headers := mqtt.Headers(p.Packet.Properties)
			got(message{id: headers["id"], key: headers["subject"], payload: p.Packet.Payload})
			return true, nil
		}},
	})
	forever := uint32(0xffffffff)
	hello := &paho.Connect{ClientID: "consumer", KeepAlive: 60, Properties: &paho.ConnectProperties{SessionExpiryInterval: &forever}}
	if _, err := c.Connect(ctx, hello); err != nil {
		return
	}
	defer func() { _ = c.Disconnect(&paho.Disconnect{}) }()
	if _, err := c.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: topic, QoS: 1}}}); err != nil {
		return
	}
	select {
	case <-lost:
	case <-ctx.Done():
	}
}
