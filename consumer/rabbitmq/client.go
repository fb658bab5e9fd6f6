package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/protocol/redelivery"
	"github.com/postrider/postrider/internal/receive/outage"
)

// Client receives from RabbitMQ. It implements [consumer.Client].
type Client struct {
	cfg Config

	// What follows belongs to whoever receives.
	receiving chan struct{} // held by Receive and Close
	closed    bool
	// exhausted says that a subscription has ended with messages near an unknown delivery limit.
	exhausted bool
	warned    bool        // of that limit
	opening   chan opened // a subscription that is being made, nil if none is
	source    *subscription
	queue     presence // belongs to the subscription that is being made, if there is one
	standby   standby
	standsBy  bool // the subscription that is being made has found the queue taken
}

// opened is what became of a new subscription.
type opened struct {
	source *subscription
	err    error
}

var _ consumer.Client = (*Client)(nil)

var errClosed = errors.New("rabbitmq consumer: closed")

// New returns a client. It does not connect: the first Receive does.
func New(cfg Config) (*Client, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Client{
		cfg: cfg, receiving: make(chan struct{}, 1),
		standby: standby{waits: make(chan struct{}, 1), closing: make(chan struct{})},
	}, nil
}

// Receive implements [consumer.Client].
func (c *Client) Receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	c.receiving <- struct{}{}
	defer func() { <-c.receiving }()
	if c.closed {
		return nil, errClosed
	}
	if err := c.connect(ctx); err != nil {
		return nil, fmt.Errorf("rabbitmq queue %q: %w", c.cfg.Queue, err)
	}
	outage.Answered(ctx) // the server has accepted the subscription
	c.source.waitingSince.Store(new(time.Now()))
	defer c.source.waitingSince.Store(nil)
	var deliveries []consumer.Delivery
	select {
	case m, ok := <-c.source.messages:
		if !ok {
			c.source.leave()
			err := c.source.end()
			c.source, c.exhausted = nil, c.source.isExhausted()
			return nil, fmt.Errorf("rabbitmq queue %q: %w", c.cfg.Queue, err)
		}
		deliveries = append(deliveries, c.source.delivery(m, c.cfg.Queue))
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	for len(deliveries) < limit { // and what else is there
		select {
		case m, ok := <-c.source.messages:
			if !ok {
				return deliveries, nil
			}
			deliveries = append(deliveries, c.source.delivery(m, c.cfg.Queue))
		default:
			return deliveries, nil
		}
	}
	return deliveries, nil
}

// connect makes a subscription where there is none. The protocol's library waits for the
// server whatever becomes of ctx, so that goes on beside it: the next call has the result.
func (c *Client) connect(ctx context.Context) error {
	if c.source != nil {
		return nil
	}
	if c.exhausted {
		return redelivery.RabbitMQ.Exhausted()
	}
	if c.opening == nil {
		c.opening = make(chan opened, 1)
		go func(to chan<- opened) {
			s, err := subscribe(c.cfg, &c.queue, c.standby)
			to <- opened{s, err}
		}(c.opening)
	}
	for {
		select {
		case o := <-c.opening:
			return c.adopt(ctx, o)
		case <-c.standby.waits:
			if !c.standsBy {
				c.standsBy = true
				outage.Logger(ctx).Info("standing by: the queue has another consumer", "queue", c.cfg.Queue)
			}
			outage.Answered(ctx)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// adopt takes the result of a new subscription, and logs what that has found.
func (c *Client) adopt(ctx context.Context, o opened) error {
	log := outage.Logger(ctx).With("queue", c.cfg.Queue)
	if c.standsBy && o.err == nil {
		log.Info("taking over the queue")
	}
	c.opening, c.source, c.standsBy = nil, o.source, false
	select {
	case <-c.standby.waits: // it says nothing of the next subscription
	default:
	}
	if c.queue.created {
		c.queue.created = false
		log.Warn("queue created: it has no bindings",
			"hint", `if the queue should have existed, check its name; if events go to an exchange, bind the queue to it; `+
				"if it was deleted, events may be lost; "+advice.RepairAtProducer)
	}
	if o.err == nil && o.source.limitUnknown && !c.warned {
		c.warned = true
		log.Warn("the queue's delivery limit cannot be checked: a quorum queue that has one drops messages after 20 restarts",
			"hint", "give the user configure permission on the queue; or "+redelivery.RabbitMQ.Hint())
	}
	return o.err
}

// Close implements [consumer.Client].
func (c *Client) Close(context.Context) error {
	c.receiving <- struct{}{}
	defer func() { <-c.receiving }()
	if !c.closed {
		c.closed = true
		close(c.standby.closing)
	}
	if c.opening != nil {
		c.source, c.opening = (<-c.opening).source, nil
	}
	if c.source != nil {
		_ = c.source.end() // what it says is no matter any more
		c.source = nil
	}
	return nil
}
