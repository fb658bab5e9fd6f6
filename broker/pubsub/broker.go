package pubsub

import (
	"context"
	"errors"
	"slices"

	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/broker/internal/shutdown"
	"github.com/postrider/postrider/relay"
)

// Broker publishes to Pub/Sub. It implements [relay.Broker] and the optional
// Destinationer, Addresser, TopicAddresser, Checker and DestinationChecker. Safe for
// concurrent use.
type Broker struct {
	cfg    Config
	closed shutdown.Signal
	links  links
	topics topics
	guard  *dropguard.Guard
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
	b := &Broker{cfg: cfg, closed: shutdown.New(), slots: make(chan struct{}, cfg.MaxRequests)}
	b.guard = dropguard.New(cfg.AcceptDrops, dropguard.ByDestination, b.checkSubscribed)
	return b, nil
}

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	errs := make([]error, len(events))
	if len(events) == 0 {
		return errs
	}
	ctx, cancel := b.closed.Bind(ctx, errClosed)
	defer cancel()
	l, err := b.connect(ctx)
	if err != nil {
		return keychain.FailAll(errs, err)
	}
	failed := false
	defer func() { b.release(l, failed) }()
	return b.guard.Publish(ctx, events, func(events []relay.Event) []error {
		c := &call{b: b, link: l, events: events, errs: errs[:len(events)]}
		chains, heads := keychain.New(events)
		keychain.Each(c.runs(chains, heads), cap(b.slots), func(r run) { c.deliver(ctx, r) })
		chains.ShareOutage(c.errs)
		failed = c.unanswered.Load() || c.unavailable.Load() && !slices.Contains(c.errs, nil)
		return keychain.Postpone(c.errs)
	})
}

// Destination implements [relay.Destinationer]: a topic of Pub/Sub.
func (b *Broker) Destination(e relay.Event) string { return e.Destination }

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.closed.Raise()
	b.retire()
	return nil
}
