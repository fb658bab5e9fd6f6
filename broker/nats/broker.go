package nats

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

// Broker publishes to JetStream. It implements [relay.Broker] and the optional
// Destinationer, Addresser, TopicAddresser and Checker. Safe for concurrent use.
//
// It is no Mixer: Publish returns when its last event has an answer, and a
// stream without a quorum does not answer at all, so it would hold up the results
// of the others for the length of a publish timeout.
type Broker struct {
	told

	cfg Config

	// dialing is held by the one call that makes the connection.
	dialing chan struct{}
	link    atomic.Pointer[link]
	outage  failover.Outage
	closed  shutdown.Signal
	epoch   atomic.Uint64
	sight   sight

	// slots bounds the events that wait for their ack, over all calls: newer
	// servers drop what goes beyond a stream's max_buffered_msgs (10,000).
	slots   chan struct{}
	streams streams
	catalog catalog
	guard   *dropguard.Guard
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

var errClosed = errors.New("nats broker: closed")

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	b := &Broker{
		told:    place.Tell("nats", cfg.URL),
		cfg:     cfg,
		dialing: make(chan struct{}, 1),
		closed:  shutdown.New(),
		slots:   make(chan struct{}, cfg.MaxPending),
		streams: streams{seen: map[string]bool{}, made: map[string]bool{}},
	}
	b.guard = dropguard.New(cfg.AcceptDrops, b.catalog.checkName, b.checkInterest)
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
	defer l.cutAfter(ctx)()
	return b.guard.Publish(ctx, events, func(events []relay.Event) []error { return b.publish(ctx, l, events) })
}

func (b *Broker) publish(ctx context.Context, l *link, events []relay.Event) []error {
	errs := make([]error, len(events))
	began, socket, server := time.Now(), l.wire.Load(), serverOf(l.nc)
	if want := relay.SiteOf(ctx); want != "" && want != b.Epoch() {
		return keychain.FailAll(errs, errOtherServer)
	}
	c := newCall(ctx, events, errs)
	if b.cfg.CreateStream {
		b.streams.ensure(ctx, b, l, c)
	}
	l.acks.begin(c)
	l.sendHeads(ctx, b, c)
	select {
	case <-c.done:
	case <-ctx.Done():
	case <-b.closed.Done():
	}
	l.acks.end(c, b, context.Cause(ctx))
	b.giveReceipts(ctx, l, c, server)
	if b.outage.Record(ctx, b.Destination(events[0]), began, errs...) {
		go l.leave(socket)
	}
	return keychain.Postpone(errs)
}

// Destination implements [relay.Destinationer]. It is the topic: one route makes
// all subjects of a topic, and they nearly always lie in one stream, which is
// what loses its quorum or fills up. The subject itself would be finer than what
// fails (a subject per key is thousands), and which stream takes it is known only
// after an ack. A single subject that no stream takes fails by itself all the
// same: other keys of its topic are accepted after it.
func (b *Broker) Destination(e relay.Event) string { return e.Topic }

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.closed.Raise()
	if l := b.link.Load(); l != nil {
		l.close()
	}
	return nil
}
