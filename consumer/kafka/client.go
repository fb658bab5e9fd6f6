package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/receive/outage"
)

// Client receives from the topics of a consumer group. It implements
// [consumer.Client].
type Client struct {
	cfg Config
	// latest is nil before the first Receive.
	latest atomic.Pointer[member]
	// partitions is the number that the topics had in the last metadata.
	partitions atomic.Int64

	// receiving is held by Receive and Close, which use the rest.
	receiving chan struct{}
	closed    bool
	kafka     *kgo.Client        // nil until it is needed
	group     *group             // what it has
	end       context.CancelFunc // ends its requests
	quiet     time.Duration      // after which the cluster is asked whether it is there
	answered  time.Time          // when it last was
	checked   time.Time          // when it was last asked for the topics
	problem   error              // came along with messages, and is returned after them
}

// member is the result of an attempt to make a member of the group. It may be closed by now.
type member struct {
	kafka *kgo.Client
	err   error
}

var _ consumer.Client = (*Client)(nil)

var errClosed = errors.New("kafka consumer: closed")

// New returns a client. It asks the cluster nothing: the first Receive does.
func New(cfg Config) (*Client, error) {
	cfg = cfg.withDefaults()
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
	err := c.connect()
	if err == nil {
		defer c.group.hurryAfter(ctx)()
	}
	for err == nil {
		if deliveries := c.group.take(limit); len(deliveries) > 0 {
			return deliveries, nil
		}
		err = c.poll(ctx, limit)
	}
	if errors.Is(err, kerr.UnknownTopicID) {
		c.disconnect(ctx) // a member never changes from a topic to one that was made anew
	}
	return nil, fmt.Errorf("consumer group %q: %w", c.cfg.Group, err)
}

// connect makes a member of the group where there is none. That takes no connection.
func (c *Client) connect() (err error) {
	if c.kafka != nil {
		return nil
	}
	defer func() { c.latest.Store(&member{c.kafka, err}) }()
	g := newGroup(c.cfg.Group, c.cfg.HandOver)
	options, err := c.cfg.options(g)
	if err != nil {
		return err
	}
	life, end := context.WithCancel(context.Background())
	client, err := kgo.NewClient(append(options, kgo.WithContext(life))...)
	if err != nil {
		end()
		return err
	}
	go followLeaders(life, client)
	c.kafka, c.group, c.end, c.quiet, c.answered = client, g, end, shortest, time.Now()
	return nil
}

// A cluster that sends nothing is asked whether it is there, after a second at first.
const (
	shortest = time.Second
	longest  = 10 * time.Second
)

// poll waits for records and notes them.
func (c *Client) poll(ctx context.Context, limit int) error {
	if err := c.problem; err != nil {
		c.problem = nil
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, c.quiet)
	defer cancel()
	fetches := c.kafka.PollRecords(waiting, limit)
	received, lost := c.group.add(c.kafka, fetches)
	c.kafka.AllowRebalance()

	err := cmp.Or(lost, firstError(fetches))
	switch {
	case received:
		c.answered, c.problem = time.Now(), err
		c.watchTopics(ctx)
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return err
	case waiting.Err() == nil:
		return nil
	}
	if err := c.ask(ctx); err != nil {
		c.quiet = shortest
		if time.Since(c.answered) > c.cfg.SessionTimeout {
			// Others have the partitions by now, and the cluster may have moved.
			c.disconnect(ctx)
		}
		return err
	}
	c.answered, c.quiet = time.Now(), min(2*c.quiet, longest)
	outage.Answered(ctx)
	return nil
}

// firstError leaves out the end of the wait itself.
func firstError(fetches kgo.Fetches) error {
	for _, e := range fetches.Errors() {
		switch {
		case errors.Is(e.Err, context.DeadlineExceeded), errors.Is(e.Err, context.Canceled):
		case e.Topic == "":
			return e.Err
		default:
			return fmt.Errorf("topic %q, partition %d: %w", e.Topic, e.Partition, e.Err)
		}
	}
	return nil
}

// ask finds out why nothing comes.
func (c *Client) ask(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.SessionTimeout)
	defer cancel()
	if err := c.kafka.Ping(ctx); err != nil {
		return err
	}
	return c.checkTopics(ctx)
}

// watchTopics notices a missing topic beside a busy one, with which the member is never quiet.
func (c *Client) watchTopics(ctx context.Context) {
	if len(c.cfg.Topics) == 1 || time.Since(c.checked) < longest {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, shortest)
	defer cancel()
	_ = c.checkTopics(ctx) // the other topics are read on
}

func (c *Client) checkTopics(ctx context.Context) error {
	c.checked = time.Now()
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	for _, name := range c.cfg.Topics {
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = &name
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(ctx, c.kafka)
	if err != nil {
		return err
	}
	c.notePartitions(resp)
	err = topicError(resp)
	if len(c.cfg.Topics) > 1 {
		outage.Partial(ctx, err)
	}
	return err
}

// topicError says why the first unusable topic cannot be read.
func topicError(resp *kmsg.MetadataResponse) error {
	for _, topic := range resp.Topics {
		err := kerr.ErrorForCode(topic.ErrorCode)
		switch {
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			return fmt.Errorf("topic %q: %w (hint: create it, or check its name and the right to describe it)", *topic.Topic, err)
		case err != nil:
			return fmt.Errorf("topic %q: %w", *topic.Topic, err)
		}
	}
	return nil
}

// notePartitions makes the member look for added partitions, which it otherwise does once a minute.
// A client that gets no records asks for its topics every ten seconds, and so finds them that soon.
func (c *Client) notePartitions(resp *kmsg.MetadataResponse) {
	var n int64
	for _, topic := range resp.Topics {
		n += int64(len(topic.Partitions))
	}
	if m := c.latest.Load(); m != nil && m.err == nil && c.partitions.Swap(n) < n {
		m.kafka.ForceMetadataRefresh()
	}
}

// Close implements [consumer.Client].
func (c *Client) Close(ctx context.Context) error {
	c.receiving <- struct{}{}
	defer func() { <-c.receiving }()
	c.closed = true
	c.disconnect(ctx)
	return nil
}

// leave is how long the cluster has to take note that a member leaves.
const leave = 3 * time.Second

// disconnect leaves the group, so that others get the partitions at once.
//
// franz-go's Close waits for that without an end, and what LeaveGroupContext does not
// wait for goes on after Close. So there is one call, and the client's own context is
// what ends it.
func (c *Client) disconnect(ctx context.Context) {
	if c.kafka == nil {
		return
	}
	close(c.group.closing)
	late := time.AfterFunc(leave, c.end)
	defer late.Stop()
	stop := context.AfterFunc(ctx, c.end)
	defer stop()
	c.kafka.Close()
	c.end()
	c.kafka = nil
}
