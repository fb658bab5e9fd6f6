package eventbridge

import (
	"context"
	"fmt"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/eventbridge"

	"github.com/postrider/postrider/relay"
)

// busAge is how long a bus is taken to exist after EventBridge has described it. Asking for each
// request would exceed the quota of DescribeEventBus and save no event: a bus can be deleted
// only after its rules, and from then on it discards all events anyway.
const busAge = 10 * time.Second

// bus records when an event bus was last known to exist.
type bus struct {
	// turn is a lock that a context can interrupt. It guards the other fields, and lets
	// concurrent requests share one successful lookup.
	turn chan struct{}
	seen time.Time
	// by is the client that saw it. Another client's credentials may be of another account.
	by *link
}

// requireBus returns an error unless the bus exists. PutEvents would report success.
func (b *Broker) requireBus(ctx context.Context, l *link, address string) error {
	known := b.bus(address)
	select {
	case known.turn <- struct{}{}:
		defer func() { <-known.turn }()
	case <-ctx.Done():
		return fmt.Errorf("not sent: %w", context.Cause(ctx))
	}
	if known.by == l && time.Since(known.seen) < busAge {
		return nil
	}
	if _, err := l.Client.DescribeEventBus(ctx, &eventbridge.DescribeEventBusInput{Name: &address}); err != nil {
		// No event has a part in this request, so none can be at fault.
		return relay.Unavailable(fmt.Errorf("check that the event bus exists: %w", b.session.Failed(ctx, l, 1, err)))
	}
	known.by, known.seen = l, time.Now()
	return nil
}

func (b *Broker) bus(address string) *bus {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.buses[address] == nil {
		b.buses[address] = &bus{turn: make(chan struct{}, 1)}
	}
	return b.buses[address]
}
