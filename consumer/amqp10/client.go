package amqp10

import (
	"context"
	"errors"
	"fmt"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/internal/protocol/redelivery"
	"github.com/postrider/postrider/internal/receive/outage"
)

// Client receives over AMQP 1.0. It implements [consumer.Client].
type Client struct {
	cfg   Config
	guard redelivery.Guard

	receiving chan struct{} // held by Receive and Close, which own the fields below
	closed    bool
	source    *subscription
}

var _ consumer.Client = (*Client)(nil)

var errClosed = errors.New("amqp10 consumer: closed")

// New returns a client. It does not connect: the first Receive does.
func New(cfg Config) (*Client, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Client{cfg: cfg, receiving: make(chan struct{}, 1)}, nil
}

// Receive implements [consumer.Client].
func (c *Client) Receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	c.receiving <- struct{}{}
	defer func() { <-c.receiving }()
	if c.closed {
		return nil, errClosed
	}
	if c.source == nil {
		c.source = subscribe(c.cfg, &c.guard, outage.Logger(ctx))
	}
	s := c.source
	for {
		if deliveries := s.take(limit); len(deliveries) > 0 {
			return deliveries, nil
		}
		select {
		case <-s.arrived:
		case <-s.accepted:
			outage.Answered(ctx)
		case err := <-s.setbacks:
			return nil, c.explain(err)
		case err := <-s.ended:
			c.source = nil
			return nil, c.explain(err)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (c *Client) explain(err error) error {
	if c.cfg.Queue == "" {
		return fmt.Errorf("amqp10 consumer: %w", amqp10conn.Explain(err))
	}
	return fmt.Errorf("amqp10 queue %q: %w", c.cfg.Queue, amqp10conn.Explain(err))
}

// Close implements [consumer.Client]. If the server does not answer, it takes ConnectTimeout.
func (c *Client) Close(context.Context) error {
	c.receiving <- struct{}{}
	defer func() { <-c.receiving }()
	c.closed = true
	if c.source != nil {
		c.source.end(errClosed)
		<-c.source.ended //nolint:errcheck // only its end matters
		c.source = nil
	}
	return nil
}
