package rabbitmq

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/broker/internal/shutdown"
	"github.com/postrider/postrider/internal/conn/failover"
	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/relay"
)

// Broker publishes to RabbitMQ. It implements [relay.Broker] and the optional
// Destinationer, Addresser, TopicAddresser, Checker and DestinationChecker. Safe for
// concurrent use.
//
// It is no Mixer: Publish returns when its last event has an answer, and a quorum
// queue without a majority does not answer at all, so it would hold up the results
// of the others for the length of a publish timeout.
type Broker struct {
	told

	cfg Config

	// dialing is held by the one call that makes the connection.
	dialing chan struct{}
	link    atomic.Pointer[link]
	failed  atomic.Pointer[failedDial]
	outage  failover.Outage
	closed  shutdown.Signal

	queues queues
	used   used
	guard  *dropguard.Guard
}

type told = place.Told

var (
	_ relay.Broker             = (*Broker)(nil)
	_ relay.Destinationer      = (*Broker)(nil)
	_ relay.Addresser          = (*Broker)(nil)
	_ relay.TopicAddresser     = (*Broker)(nil)
	_ relay.Checker            = (*Broker)(nil)
	_ relay.DestinationChecker = (*Broker)(nil)
)

var errClosed = errors.New("rabbitmq broker: closed")

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	b := &Broker{told: place.Tell("amqp", cfg.URL), cfg: cfg, dialing: make(chan struct{}, 1), closed: shutdown.New()}
	b.guard = dropguard.New(cfg.AcceptDrops, queueOf, b.checkDurable)
	return b, nil
}

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	if len(events) == 0 {
		return []error{}
	}
	l, err := b.connect(ctx)
	if err != nil {
		return keychain.FailAll(make([]error, len(events)), err)
	}
	defer l.wire.cutAfter(ctx)()
	return b.guard.Publish(ctx, events, func(events []relay.Event) []error { return b.publish(ctx, l, events) })
}

func (b *Broker) publish(ctx context.Context, l *link, events []relay.Event) []error {
	errs := make([]error, len(events))
	began := time.Now()
	c := newCall(b, l, events, errs)
	if b.cfg.CreateQueue {
		c.missing = b.queues.ensure(ctx, b, l, events)
	}
	for len(c.ready) > 0 {
		c.turn(ctx)
	}
	if l.hasOtherHosts && b.outage.Record(ctx, b.Destination(events[0]), began, errs...) {
		l.replace()
	}
	return keychain.Postpone(errs)
}

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.closed.Raise()
	if l := b.link.Load(); l != nil {
		l.close()
	}
	return nil
}
