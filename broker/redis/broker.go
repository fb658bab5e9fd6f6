package redis

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/relay"
)

// Broker publishes to Redis Streams. It implements [relay.Broker] and the
// optional Destinationer, Checker and DestinationChecker. Safe for concurrent use.
//
// It is no Mixer: a call takes its turns together, so that a node of a cluster
// which does not answer would hold up the events of the others.
type Broker struct {
	told
	network

	servers servers
	guard   *dropguard.Guard
	// short has a key for each shard on which fewer replicas confirm than Config.WaitReplicas.
	short sync.Map
	// outages has a *failover.Outage for each address.
	outages sync.Map
	// scriptsRefused is when a server last refused a script, and scriptsRan says that one has run.
	scriptsRefused atomic.Pointer[time.Time]
	scriptsRan     atomic.Bool
}

type told = place.Told

var (
	_ relay.Broker             = (*Broker)(nil)
	_ relay.Destinationer      = (*Broker)(nil)
	_ relay.Checker            = (*Broker)(nil)
	_ relay.DestinationChecker = (*Broker)(nil)
)

var errClosed = errors.New("redis broker: closed")

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	b := &Broker{told: place.Tell("redis", cfg.URL), network: network{cfg: cfg}}
	b.guard = dropguard.New(cfg.AcceptDrops, b.router.checkName, b.checkEviction)
	return b, nil
}

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	if len(events) == 0 {
		return []error{}
	}
	home, err := b.findHome(ctx)
	if err != nil {
		return keychain.FailAll(make([]error, len(events)), err)
	}
	return b.guard.Publish(ctx, events, func(events []relay.Event) []error { return b.publish(ctx, home, events) })
}

func (b *Broker) publish(ctx context.Context, home string, events []relay.Event) []error {
	errs := make([]error, len(events))
	c := &call{events: events, errs: errs, reached: make([]int32, len(events)), home: home, cutoff: keychain.NewCutoff(ctx)}
	c.chains, c.turn = keychain.New(events)
	for len(c.turn) > 0 && ctx.Err() == nil && !b.links.closed() {
		b.takeTurn(ctx, c)
	}
	for _, i := range c.turn {
		c.chains.Fail(errs, i, keychain.Untried(b.gaveUp(ctx, &events[i], "not sent")))
	}
	return keychain.Postpone(errs)
}

// Destination implements [relay.Destinationer]. It is the topic: one route makes
// all streams of a topic, and a stream of its own per key is thousands. A single
// stream that takes nothing (its name holds another type) fails by itself all the
// same: other keys of its topic are accepted after it.
func (b *Broker) Destination(e relay.Event) string { return e.Topic }

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.links.close()
	return nil
}
