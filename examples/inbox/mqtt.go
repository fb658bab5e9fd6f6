package inbox

import (
	"context"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/postrider/postrider/broker/mqtt"
)

// MQTT is a handler for paho.ClientConfig.OnPublishReceived. Set EnableManualAcknowledgment
// there, or the client acknowledges also what was not applied. A session that the server
// keeps (SessionExpiryInterval, CleanStart false) gives the rest to the next connection.
func (b *Billing) MQTT(ctx context.Context) func(paho.PublishReceived) (bool, error) {
	return func(r paho.PublishReceived) (bool, error) {
		h := mqtt.Headers(r.Packet.Properties)
		for {
			err := b.Apply(ctx, h["id"], h["subject"], r.Packet.Payload)
			if err == nil {
				return true, r.Client.Ack(r.Packet)
			}
			select { // log err: MQTT has no way to say no
			case <-time.After(time.Second):
			case <-ctx.Done():
				return true, ctx.Err()
			}
		}
	}
}
