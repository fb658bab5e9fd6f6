package pubsub

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/receive/outage"
)

// Client receives from Pub/Sub. It implements [consumer.Client] and [consumer.Extender].
type Client struct {
	cfg  Config
	conn connection
	// extending keeps a message that is handed back from being extended after that.
	extending sync.Mutex

	// Only Receive uses these fields.
	topic   string    // of the subscription
	checked time.Time // when its settings were found safe
}

var (
	_ consumer.Client   = (*Client)(nil)
	_ consumer.Extender = (*Client)(nil)
)

const (
	// maxBatch bounds the messages of a pull and the ids of a request.
	maxBatch = 1000
	// minAckDeadline is the shortest deadline that a subscription can have.
	minAckDeadline = 10 * time.Second

	checkInterval = time.Minute
	checkTimeout  = 15 * time.Second
	pullTimeout   = 40 * time.Second
	// emptyPause follows an empty response, which a server may send without waiting.
	emptyPause = 25 * time.Millisecond
)

// New returns a client. It does not connect: the first Receive does.
func New(cfg Config) (*Client, error) {
	cfg, err := cfg.resolve()
	if err != nil {
		return nil, err
	}
	return &Client{cfg: cfg, conn: connection{cfg: cfg.PubSub}}, nil
}

// Receive implements [consumer.Client].
func (c *Client) Receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	for {
		deliveries, err := c.pull(ctx, min(limit, maxBatch))
		if len(deliveries) > 0 {
			return deliveries, nil
		}
		if err == nil && c.topic == deletedTopic { // reported after the backlog
			err = errTopicDeleted
		}
		if err != nil && ctx.Err() == nil {
			c.checked = time.Time{}
			return nil, fmt.Errorf("pubsub subscription %q: %w", c.cfg.Subscription, c.conn.failed(err))
		}
		if err == nil && !c.checked.IsZero() { // the pull has not just timed out
			outage.Answered(ctx)
		}
		if !xtime.Sleep(ctx, emptyPause) {
			return nil, context.Cause(ctx)
		}
	}
}

// check reads the subscription's settings if that is due.
func (c *Client) check(ctx context.Context) error {
	if time.Since(c.checked) < checkInterval {
		return nil
	}
	client, err := c.conn.get(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	s, err := client.GetSubscription(ctx, &pubsubpb.GetSubscriptionRequest{Subscription: c.cfg.Subscription})
	if err != nil {
		return err
	}
	if err := checkSettings(s); err != nil {
		return err
	}
	if c.topic == "" { // a new process is ready before its first pull ends, which can take long
		outage.Answered(ctx)
	}
	c.topic, c.checked = path.Base(s.GetTopic()), time.Now()
	return nil
}

// pull makes one request for messages, which may bring none.
func (c *Client) pull(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	if err := c.check(ctx); err != nil {
		return nil, err
	}
	client, err := c.conn.get(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, pullTimeout)
	defer cancel()
	response, err := client.Pull(ctx, &pubsubpb.PullRequest{Subscription: c.cfg.Subscription, MaxMessages: int32(limit)})
	if status.Code(err) == codes.DeadlineExceeded {
		// The next check tells an idle subscription from a silent server.
		c.checked, err = time.Time{}, nil
	}
	deliveries := make([]consumer.Delivery, len(response.GetReceivedMessages()))
	for i, m := range response.GetReceivedMessages() {
		deliveries[i] = consumer.Delivery{
			Key: m.GetMessage().GetOrderingKey(), Position: m.GetMessage().GetMessageId(),
			Topic: c.topic, Receipt: &receipt{of: c, ackID: m.GetAckId()},
		}
		deliveries[i].Message, deliveries[i].Properties = decode(m.GetMessage())
	}
	return deliveries, err
}

// Patience implements [consumer.Extender]. Until its first extension, a message has the
// subscription's deadline, which may be shorter than the lease.
func (c *Client) Patience() time.Duration { return min(c.cfg.Lease, minAckDeadline) }

// Extend implements [consumer.Extender].
func (c *Client) Extend(ctx context.Context, receipts []consumer.Receipt) error {
	ctx, cancel := context.WithTimeout(ctx, minAckDeadline/3)
	defer cancel()
	c.extending.Lock()
	defer c.extending.Unlock()
	var ackIDs []string
	for _, held := range receipts {
		if r, ok := held.(*receipt); ok && !r.returned {
			ackIDs = append(ackIDs, r.ackID)
		}
	}
	var errs []error
	for batch := range slices.Chunk(ackIDs, maxBatch) {
		errs = append(errs, c.setDeadline(ctx, batch, c.cfg.Lease))
	}
	return errors.Join(errs...)
}

// setDeadline sets the time after which messages are delivered again.
func (c *Client) setDeadline(ctx context.Context, ackIDs []string, after time.Duration) error {
	client, err := c.conn.get(ctx)
	if err != nil {
		return err
	}
	return client.ModifyAckDeadline(ctx, &pubsubpb.ModifyAckDeadlineRequest{
		Subscription: c.cfg.Subscription, AckIds: ackIDs, AckDeadlineSeconds: int32(after / time.Second),
	})
}

// Close implements [consumer.Client].
func (c *Client) Close(context.Context) error {
	c.conn.close()
	return nil
}
