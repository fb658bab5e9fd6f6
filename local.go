package postrider

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/receive/attempt"
	"github.com/postrider/postrider/internal/receive/local"
	"github.com/postrider/postrider/relay"
)

// The defaults of local handlers.
const (
	localConcurrency  = 32
	localTransactions = 16 // if the pool has no limit
	localTimeout      = 30 * time.Second
	shortestLease     = 10 * time.Second // the relay's default
)

// localHandlers are the handlers that the service's relay calls.
type localHandlers[T any] struct {
	subscription *Subscription[T]
	broker       *local.Broker[T]
	pruner       *local.Pruner // nil if the database cannot prune
}

// Local returns the subscription that gets the service's own events without a broker. Register its
// handlers with [On] and [OnWithoutTx]. It panics unless Config.Local is set.
//
// An event stays in the outbox until its handler has succeeded, and later events of its key wait.
// An error, a panic or a type without a handler uses an attempt. By default, the event is retried
// for about a day, and then becomes a dead letter of the outbox. [relay.Permanent] makes it one at
// once. [relay.Unavailable], [relay.RetryAfter] and a failed connection use no attempt.
func (s *Service[T]) Local() *Subscription[T] {
	if s.local == nil {
		panic("postrider: Local was called, but Config.Local is empty")
	}
	return s.local.subscription
}

// useLocal creates the local handlers, and returns the configuration of a relay that calls them.
func (s *Service[T]) useLocal() (relay.Config, error) {
	mux := new(consumer.Mux[T])
	cfg := s.consumerConfig(s.cfg.Local, mux)
	cfg.Limit = cmp.Or(cfg.Limit, consumer.NewLimit(localTransactions))
	if s.cfg.LocalOptions != nil {
		s.cfg.LocalOptions(&cfg)
	}
	singleWriter := sqldialect.For(s.db.Dialect()).SingleWriter
	broker := local.NewBroker(mux, cmp.Or(cfg.Concurrency, localConcurrency), singleWriter)

	rc := s.cfg.relayConfig(s.store, broker)
	if err := local.CompleteRoutes(&rc, cfg.MaxAttempts); err != nil {
		return rc, err
	}
	if cfg.Timeout != 0 && cmp.Or(rc.PublishTimeout, cfg.Timeout) != cfg.Timeout {
		return rc, errors.New("their Timeout differs from the relay's PublishTimeout, which is the same setting (hint: set only one)")
	}
	rc.DrainTimeout = cmp.Or(cfg.DrainTimeout, rc.DrainTimeout)
	rc.PublishTimeout = cmp.Or(cfg.Timeout, rc.PublishTimeout)
	// The store and the lease bound a competing claim too, and their defaults fit only the relay's.
	competes := slices.ContainsFunc(rc.Databases, func(d relay.Database) bool { return d.Claim == relay.ClaimCompeting })
	if !competes {
		rc.PublishTimeout = cmp.Or(rc.PublishTimeout, localTimeout)
	}
	if singleWriter { // a handler's transaction keeps the relay from renewing its lease
		rc.Lease = cmp.Or(rc.Lease, max(2*rc.PublishTimeout, shortestLease))
	}

	cfg.Client = noSource{}
	cfg.Timeout = rc.PublishTimeout
	c, err := consumer.New(cfg)
	if err != nil {
		return rc, err
	}
	broker.Start(attempt.Of(c))
	s.local = &localHandlers[T]{subscription: &Subscription[T]{Mux: mux, Consumer: c, name: cfg.Name}, broker: broker}
	box, prunes := s.db.(local.Inbox)
	if prunes && len(rc.Databases) == 1 { // it cannot tell what waits in another outbox
		s.local.pruner = &local.Pruner{Inbox: box, Outbox: s.store, Names: cfg.Inbox.Names, Consumer: cfg.Name, Logger: s.cfg.Logger}
	}
	return rc, nil
}

// prunes reports whether there are local handlers with an inbox to prune.
func (l *localHandlers[T]) prunes() bool { return l != nil && l.pruner != nil && l.broker.UsesInbox() }

// noSource is the client of the local handlers' consumer, which only reports and is not to be run.
type noSource struct{}

func (noSource) Close(context.Context) error { return nil }

func (noSource) Receive(context.Context, int) ([]consumer.Delivery, error) {
	return nil, errors.New("local handlers get their events from the relay (hint: run the service, and not its consumer)")
}
