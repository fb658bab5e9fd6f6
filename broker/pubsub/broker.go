package pubsub

import (
	"context"
	"errors"
	"sync"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/relay"
)

// Broker publishes to Pub/Sub. It implements [relay.Broker] and the optional
// Destinationer, Addresser, TopicAddresser, Checker and DestinationChecker. Safe for
// concurrent use.
type Broker struct {
	cfg    Config
	closed chan struct{}
	close  sync.Once
	links  links
	topics topics
	// slots bounds the requests on their way, over all calls: a connection carries
	// 100 at a time, and more would wait unseen.
	slots chan struct{}
}

var (
	_ relay.Broker             = (*Broker)(nil)
	_ relay.Destinationer      = (*Broker)(nil)
	_ relay.Addresser          = (*Broker)(nil)
	_ relay.TopicAddresser     = (*Broker)(nil)
	_ relay.Checker            = (*Broker)(nil)
	_ relay.DestinationChecker = (*Broker)(nil)
)

var errClosed = errors.New("pubsub broker: closed")

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Broker{cfg: cfg, closed: make(chan struct{}), slots: make(chan struct{}, cfg.MaxRequests)}, nil
}

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	errs := make([]error, len(events))
	if len(events) == 0 {
		return errs
	}
	ctx, cancel := b.untilClosed(ctx)
	defer cancel()
	l, err := b.connect(ctx)
	if err != nil {
		return keychain.FailAll(errs, err)
	}
	c := &call{b: b, link: l, events: events, errs: errs}
	keychain.Each(c.runs(), cap(b.slots), func(r run) { c.deliver(ctx, r) })
	c.shareOutage()
	b.release(l, c.unanswered.Load())
	return errs
}

// Destination implements [relay.Destinationer]: a topic of Pub/Sub.
func (b *Broker) Destination(e relay.Event) string { return e.Destination }

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.close.Do(func() { close(b.closed) })
	b.retire()
	return nil
}

func (b *Broker) isClosed() bool {
	select {
	case <-b.closed:
		return true
	default:
		return false
	}
}

// untilClosed returns a context that Close ends too.
func (b *Broker) untilClosed(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-b.closed:
			cancel(errClosed)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}
