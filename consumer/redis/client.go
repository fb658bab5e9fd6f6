package redis

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// Client receives from a Redis stream. It implements [consumer.Client] and [consumer.Extender].
type Client struct {
	cfg  Config
	conn connection
	// lease is the name of the group's member that stands for this client's lease.
	lease string
	// held has the ids of the entries whose receipts are unused.
	held sync.Map
	// sawGroup is set once the group is known to have existed. Only Receive uses it.
	sawGroup bool
	// slow is set if the last poll took longer than pollTimeout. Only Receive uses it.
	slow bool
}

var (
	_ consumer.Client   = (*Client)(nil)
	_ consumer.Extender = (*Client)(nil)
)

const (
	// maxRead bounds the entries of one read, because a script blocks the server.
	maxRead = 256
	// maxWait bounds one wait for an entry or for the lease.
	maxWait = 250 * time.Millisecond
	// pollTimeout is the time after which a silent node is left.
	pollTimeout = 5 * time.Second
)

// New returns a client. It does not connect: the first Receive does.
func New(cfg Config) (*Client, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Client{cfg: cfg, lease: leasePrefix + rand.Text()}, nil
}

// Receive implements [consumer.Client].
func (c *Client) Receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	for ctx.Err() == nil {
		r, err := c.poll(ctx, min(limit, maxRead))
		if len(r.entries) > 0 {
			return c.hold(r), nil
		}
		if err != nil {
			c.conn.drop()
		} else {
			err = r.refusal(c.cfg.Stream, c.cfg.Group)
		}
		if err != nil {
			return nil, fmt.Errorf("redis stream %q, group %q: %w", c.cfg.Stream, c.cfg.Group, err)
		}
		outage.Answered(ctx)
	}
	return nil, context.Cause(ctx)
}

// poll reads, and waits a moment if there are no entries. After a poll that ran out of time, the next
// gets the whole requestTimeout, because its entries may be large.
func (c *Client) poll(ctx context.Context, limit int) (reply, error) {
	if err := c.conn.open(ctx, c.cfg); err != nil {
		return reply{}, err
	}
	began, timeout := time.Now(), pollTimeout
	if c.slow {
		timeout = requestTimeout
	}
	polling, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r, err := c.read(polling, limit)
	if r.outcome == "created" {
		c.logCreation(ctx, r.detail)
	}
	c.sawGroup = c.sawGroup || err == nil && r.outcome != "version"
	if err == nil && len(r.entries) == 0 {
		err = c.wait(polling, r)
	}
	c.slow = time.Since(began) >= pollTimeout
	if err == nil || ctx.Err() != nil {
		return r, err
	}
	c.conn.leave()
	if polling.Err() != nil {
		err = fmt.Errorf("no answer within %s", timeout)
	}
	return r, err
}

func (c *Client) logCreation(ctx context.Context, what string) {
	log := outage.Logger(ctx).With("stream", c.cfg.Stream, "group", c.cfg.Group)
	switch {
	case c.sawGroup:
		log.Error("group created again: the server has lost it, so events may be lost", "hint", "check the server's persistence and eviction; "+advice.RepairAtProducer)
	case what == "stream":
		log.Warn("stream and group created", "hint", "if events were sent to the stream already, check its name")
	default:
		log.Info("group created")
	}
}

// read runs read.lua.
func (c *Client) read(ctx context.Context, limit int) (r reply, err error) {
	args := []any{c.cfg.Group, c.lease, c.cfg.Lease.Milliseconds(), limit, c.cfg.startID()}
	for id := range c.held.Range {
		args = append(args, id)
	}
	err = c.conn.do(ctx, func(ctx context.Context, client *goredis.Client) error {
		result, err := readScript.Run(ctx, client, []string{c.cfg.Stream}, args...).Result()
		r = reply{at[string](result, 0), at[string](result, 1), at[[]any](result, 2)}
		return err
	})
	return r, err
}

// wait returns when it is worth reading again after a reply without entries.
func (c *Client) wait(ctx context.Context, r reply) error {
	switch r.outcome {
	case "read": // a script cannot block, and XREAD does not move the group
		err := c.conn.do(ctx, func(ctx context.Context, client *goredis.Client) error {
			return client.XRead(ctx, &goredis.XReadArgs{Streams: []string{c.cfg.Stream, r.detail}, Count: 1, Block: maxWait}).Err()
		})
		if !errors.Is(err, goredis.Nil) {
			return err
		}
	case "standby":
		xtime.Sleep(ctx, maxWait)
	}
	return nil
}

func (c *Client) hold(r reply) []consumer.Delivery {
	deliveries, follows := make([]consumer.Delivery, len(r.entries)), offsetOf(r.detail)+1
	for i, entry := range r.entries {
		record := c.cfg.record(entry)
		place := sourcelog.Place{Partition: c.cfg.partitionName(), From: min(follows, record.Offset), Offset: record.Offset}
		follows = max(follows, record.Offset+1) // a pending entry is before the group's position
		c.held.Store(record.Delivery.Position, nil)
		record.Delivery.Receipt = receipt{c, record.Delivery.Position, place}
		deliveries[i] = record.Delivery
	}
	return deliveries
}

// Patience implements [consumer.Extender].
func (c *Client) Patience() time.Duration { return c.cfg.Lease }

// Extend implements [consumer.Extender]. One lease covers all messages.
func (c *Client) Extend(ctx context.Context, receipts []consumer.Receipt) error {
	if len(receipts) == 0 {
		return nil
	}
	return c.conn.do(ctx, func(ctx context.Context, client *goredis.Client) error {
		return client.Eval(ctx, renewSource, []string{c.cfg.Stream}, c.cfg.Group, c.lease).Err()
	})
}

// Close implements [consumer.Client]. It releases the lease, which otherwise expires.
func (c *Client) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = c.conn.do(ctx, func(ctx context.Context, client *goredis.Client) error {
		return client.XGroupDelConsumer(ctx, c.cfg.Stream, c.cfg.Group, c.lease).Err()
	})
	c.conn.close()
	return nil
}

// receipt is an entry that its client holds.
type receipt struct {
	of    *Client
	id    string
	place sourcelog.Place
}

// Place implements [sourcelog.Placed].
func (r receipt) Place() sourcelog.Place { return r.place }

// Ack implements [consumer.Receipt]. After an error, the next read returns the entry again.
func (r receipt) Ack(ctx context.Context) error {
	defer r.of.held.Delete(r.id)
	return r.of.conn.do(ctx, func(ctx context.Context, client *goredis.Client) error {
		return client.XAck(ctx, r.of.cfg.Stream, r.of.cfg.Group, r.id).Err()
	})
}

// Return implements [consumer.Receipt]. The entry stays pending, so the next read returns it.
func (r receipt) Return(context.Context) error {
	r.of.held.Delete(r.id)
	return nil
}
