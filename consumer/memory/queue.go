package memory

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/wire"
)

// Queue holds messages until they are acknowledged. Its clients share them: messages of
// one key are with one client at a time. Safe for concurrent use.
type Queue struct {
	patience time.Duration

	mu       sync.Mutex
	messages []*message    // in the order in which they were sent
	changed  chan struct{} // closed and made anew when there may be something to receive
}

// message is one that is not acknowledged.
type message struct {
	wire.Message
	topic, key string
	// with is the client that has it, nil if none; since when.
	with  *Client
	since time.Time
}

// New returns an empty queue. A message that is neither acknowledged nor extended
// within patience is given to another client; 0 is a minute.
func New(patience time.Duration) *Queue {
	patience = cmp.Or(patience, time.Minute)
	return &Queue{patience: patience, changed: make(chan struct{})}
}

// Send adds a message.
func (q *Queue) Send(topic string, m wire.Message) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.messages = append(q.messages, &message{Message: m, topic: topic, key: m.Headers["ce-subject"]})
	q.change()
}

// Len returns how many messages are not acknowledged.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.messages)
}

// change wakes whoever waits. The caller holds the lock.
func (q *Queue) change() {
	close(q.changed)
	q.changed = make(chan struct{})
}

// take gives messages to c, the first of each key first: none passes another of its
// key that is with another client. The caller holds the lock. It returns how long to
// wait where there is nothing but what others have.
func (q *Queue) take(c *Client, limit int) (taken []*message, again time.Duration) {
	again = q.patience
	closed := map[string]bool{}
	for _, m := range q.messages {
		if m.with != nil {
			if left := q.patience - time.Since(m.since); left > 0 {
				again = min(again, left)
				closed[m.key] = closed[m.key] || m.with != c
				continue
			}
		}
		if m.key != "" && closed[m.key] {
			continue
		}
		if len(taken) == limit {
			break
		}
		m.with, m.since = c, time.Now()
		taken = append(taken, m)
	}
	return taken, again
}

// end removes a message, or gives it back, if c still has it.
func (q *Queue) end(c *Client, m *message, remove bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if m.with != c {
		return
	}
	m.with = nil
	if remove {
		q.messages = slices.DeleteFunc(q.messages, func(other *message) bool { return other == m })
	}
	q.change()
}

// Client takes messages from a queue. It implements [consumer.Client] and
// [consumer.Extender].
type Client struct {
	queue *Queue
	lost  chan struct{}
	// closed is guarded by the queue's lock.
	closed bool
}

var (
	_ consumer.Client   = (*Client)(nil)
	_ consumer.Extender = (*Client)(nil)
)

var errClosed = errors.New("memory client: closed")

// Open returns a client, as a further process has one.
func (q *Queue) Open() *Client { return &Client{queue: q, lost: make(chan struct{})} }

// Receive implements [consumer.Client].
func (c *Client) Receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	q := c.queue
	for {
		q.mu.Lock()
		if c.closed {
			q.mu.Unlock()
			return nil, errClosed
		}
		taken, again := q.take(c, limit)
		changed := q.changed
		q.mu.Unlock()
		if len(taken) > 0 {
			deliveries := make([]consumer.Delivery, len(taken))
			for i, m := range taken {
				deliveries[i] = consumer.Delivery{Message: m.Message, Topic: m.topic, Lost: c.lost, Receipt: &receipt{c, m}}
			}
			return deliveries, nil
		}
		select {
		case <-changed:
		case <-time.After(again):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// Patience implements [consumer.Extender].
func (c *Client) Patience() time.Duration { return c.queue.patience }

// Extend implements [consumer.Extender].
func (c *Client) Extend(_ context.Context, receipts []consumer.Receipt) error {
	c.queue.mu.Lock()
	defer c.queue.mu.Unlock()
	for _, r := range receipts {
		if m := r.(*receipt).message; m.with == c {
			m.since = time.Now()
		}
	}
	return nil
}

// Close implements [consumer.Client]. What the client has in hand goes to others.
func (c *Client) Close(context.Context) error {
	q := c.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if c.closed {
		return nil
	}
	c.closed = true
	close(c.lost)
	for _, m := range q.messages {
		if m.with == c {
			m.with = nil
		}
	}
	q.change()
	return nil
}

type receipt struct {
	client  *Client
	message *message
}

func (r *receipt) Ack(context.Context) error {
	r.client.queue.end(r.client, r.message, true)
	return nil
}

func (r *receipt) Return(context.Context) error {
	r.client.queue.end(r.client, r.message, false)
	return nil
}
