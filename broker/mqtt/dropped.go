package mqtt

import (
	"context"
	"strconv"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/paho"

	"github.com/postrider/postrider/internal/contract/brokerapi"
)

const (
	// droppedTopic is where Mosquitto retains the number of messages that full queues have dropped.
	droppedTopic = "$SYS/broker/publish/messages/dropped"
	// countTime bounds the wait for that message, which other servers lack.
	countTime = 2 * time.Second
	// refusalRest is the pause after a refused subscription, for which some servers end the connection.
	refusalRest = time.Hour
)

// dropCount is the state of [Broker.Dropped].
type dropCount struct {
	mu      sync.Mutex // held for a whole question
	restsTo time.Time
}

var _ brokerapi.DropCounter = (*Broker)(nil)

// Dropped tells the relay how many messages Mosquitto has dropped from full queues. The count is
// unknown with AcceptDrops, on another server, and without the permission to read it.
func (b *Broker) Dropped(ctx context.Context) (count int64, known bool) {
	b.dropCount.mu.Lock()
	defer b.dropCount.mu.Unlock()
	if b.cfg.AcceptDrops || time.Now().Before(b.dropCount.restsTo) {
		return 0, false
	}
	ctx, cancel := context.WithTimeout(ctx, countTime)
	defer cancel()
	l, err := b.connect(ctx)
	if err != nil {
		return 0, false
	}
	defer l.socket.cutAfter(ctx)()
	counts := make(chan int64, 1)
	defer l.client.AddOnPublishReceived(func(r paho.PublishReceived) (bool, error) {
		if n, err := strconv.ParseInt(string(r.Packet.Payload), 10, 64); err == nil && r.Packet.Topic == droppedTopic {
			select {
			case counts <- n:
			default:
			}
		}
		return true, nil
	})()
	// Each subscription, even a repeated one, gets the retained message.
	if _, err := l.client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: droppedTopic}}}); err != nil {
		if ctx.Err() == nil {
			b.dropCount.restsTo = time.Now().Add(refusalRest)
		}
		return 0, false
	}
	select {
	case count = <-counts:
		return count, true
	case <-ctx.Done():
		return 0, false
	}
}
