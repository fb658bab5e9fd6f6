package nats

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/conn/failover"
)

// Client receives from JetStream. It implements [consumer.Client] and
// [consumer.Extender].
type Client struct {
	cfg      Config
	given    Config // without the defaults and the client's own connection
	conn     connection
	patience atomic.Int64
	outage   failover.Outage

	// What follows belongs to whoever receives.
	receiving chan struct{} // held by Receive and Close
	closed    bool
	source    jetstream.Consumer
	info      *jetstream.ConsumerInfo // as the server said last
	heard     time.Time               // when the server last sent a message, or that
	batch     jetstream.MessageBatch  // the request on its way, if any
	pin       string                  // the server's name for this client, where it pins one
	last      uint64                  // number of the last delivery
	follows   uint64                  // the place after the last delivery, if that was a first delivery in this request
	gathering bool
	recall    *recall    // the last step of gathering, while it runs
	ready     []*receipt // received, not returned yet

	redelivered int // how many messages of the last request had been delivered before

	lost        chan struct{} // of the deliveries since the last hand-over
	handingOver bool          // the caller may still have deliveries that are lost

	hand hand
}

// hand is what was received and has not ended, by its place in the stream.
type hand struct {
	mu    sync.Mutex
	held  map[uint64]*receipt
	ended uint64
}

var (
	_ consumer.Client   = (*Client)(nil)
	_ consumer.Extender = (*Client)(nil)
)

var errClosed = errors.New("nats consumer: closed")

// New returns a client. It asks the server nothing: the first Receive does.
func New(cfg Config) (*Client, error) {
	given := cfg
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	c := &Client{cfg: cfg, given: given, receiving: make(chan struct{}, 1), gathering: !cfg.Shared, hand: hand{held: map[uint64]*receipt{}}}
	c.lost = make(chan struct{})
	c.patience.Store(int64(cfg.AckWait))
	return c, nil
}

// Receive implements [consumer.Client].
func (c *Client) Receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	c.receiving <- struct{}{}
	defer func() { <-c.receiving }()
	if c.closed {
		return nil, errClosed
	}
	began := time.Now()
	deliveries, err := c.receive(ctx, limit)
	if ctx.Err() == nil && c.outage.Record(ctx, c.cfg.Stream, began, err) {
		c.conn.leave()
	}
	if err != nil {
		return nil, fmt.Errorf("consumer %q of stream %q: %w", c.cfg.Consumer, c.cfg.Stream, err)
	}
	return deliveries, nil
}

func (c *Client) receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	if err := c.connect(); err != nil {
		return nil, err
	}
	if err := c.bind(ctx); err != nil {
		return nil, err
	}
	for len(c.ready) == 0 || c.gathering {
		if !c.cfg.JetStream.Conn().IsConnected() { // requests would run into nothing
			return nil, natsgo.ErrDisconnected
		}
		step := c.next
		if c.handingOver {
			step = c.awaitHandOver
		} else if c.gathering {
			step = c.gather
		}
		if err := step(ctx, limit); err != nil {
			return nil, err
		}
	}
	n := min(limit, len(c.ready))
	deliveries := make([]consumer.Delivery, n)
	for i, r := range c.ready[:n] {
		deliveries[i] = r.delivery()
	}
	c.ready = c.ready[n:]
	return deliveries, nil
}

// pull is how long a request for messages stands. Close waits for its end, so that no
// message is on its way to nobody.
const pull = time.Second

// next takes what has come of the request on its way, and makes one where there is
// none. It returns without a message when the request has ended.
func (c *Client) next(ctx context.Context, limit int) error {
	if c.batch == nil {
		if time.Since(c.heard) > silence || c.holdsUnpinned() {
			if _, err := c.ask(ctx); err != nil {
				return err
			}
			if c.holdsUnpinned() && c.pinHolder() != "" {
				return c.handOver(ctx)
			}
		}
		options := []jetstream.FetchOpt{jetstream.FetchMaxWait(pull)}
		if c.pinned() {
			options = append(options, jetstream.FetchPriorityGroup(c.info.Config.PriorityGroups[0]))
		}
		if most := c.info.Config.MaxRequestBatch; most > 0 {
			limit = min(limit, most)
		}
		batch, err := c.source.Fetch(limit, options...)
		if err != nil {
			return err
		}
		c.batch, c.follows, c.redelivered = batch, 0, 0
	}
	select {
	case m, ok := <-c.batch.Messages():
		if !ok {
			return c.endOfBatch()
		}
		c.take(m)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for range limit - 1 { // and what else is there
		select {
		case m, ok := <-c.batch.Messages():
			if !ok {
				return c.endOfBatch()
			}
			c.take(m)
		default:
			return nil
		}
	}
	return nil
}

func (c *Client) endOfBatch() error {
	err := c.batch.Error()
	c.batch = nil
	if errors.Is(err, jetstream.ErrPinIDMismatch) {
		c.pin = ""
		return nil
	}
	if errors.Is(err, jetstream.ErrConsumerDeleted) || errors.Is(err, jetstream.ErrConsumerNotFound) {
		c.source = nil
	}
	return err
}

// take accepts one message. A copy of one that is in hand only renews its receipt: the
// server took the first for lost.
func (c *Client) take(m jetstream.Msg) {
	meta, err := m.Metadata()
	if err != nil {
		return // a message of JetStream has it; another cannot come by this way
	}
	if pin := m.Headers().Get("Nats-Pin-Id"); pin != "" {
		c.pin = pin
	}
	if !c.cfg.Shared && meta.Sequence.Consumer != c.last+1 {
		c.gathering, c.recall = true, nil
	}
	from := meta.Sequence.Stream
	if c.follows > 0 && meta.NumDelivered == 1 && meta.Sequence.Consumer == c.last+1 {
		from = min(from, c.follows)
	}
	if c.follows = 0; meta.NumDelivered == 1 {
		c.follows = meta.Sequence.Stream + 1
	} else {
		c.redelivered++
	}
	c.last, c.heard = meta.Sequence.Consumer, time.Now()
	if r := c.hand.put(c, m, meta); r != nil {
		r.from, c.ready = from, append(c.ready, r)
	}
}

// Patience implements [consumer.Extender].
func (c *Client) Patience() time.Duration { return time.Duration(c.patience.Load()) }

// Extend implements [consumer.Extender]. It extends also what Receive has not returned.
func (c *Client) Extend(context.Context, []consumer.Receipt) error {
	for _, m := range c.hand.awaited() {
		if err := m.InProgress(); err != nil && !errors.Is(err, jetstream.ErrMsgAlreadyAckd) { // meanwhile
			return err
		}
	}
	return nil
}

// Close implements [consumer.Client]. It closes the connection that Config.URL opened. The
// connection of Config.JetStream stays open.
func (c *Client) Close(ctx context.Context) error {
	c.receiving <- struct{}{}
	defer func() { <-c.receiving }()
	if c.closed {
		return nil
	}
	c.closed = true
	defer c.conn.close()
	if c.cfg.JetStream == nil {
		return nil // never received
	}
	if c.batch != nil {
		for m := range c.batch.Messages() { // until the request has ended
			c.take(m)
		}
	}
	for _, r := range c.ready {
		_ = r.Return(ctx) // where there is no connection, the server notices by itself
	}
	c.unpin(ctx)
	if c.cfg.JetStream.Conn().IsConnected() {
		_ = c.cfg.JetStream.Conn().FlushWithContext(ctx)
	}
	return nil
}

func (c *Client) connect() (err error) {
	if c.cfg.JetStream == nil {
		c.cfg.JetStream, err = c.conn.open(c.given)
	}
	return err
}

// validURLs reports whether the library can parse the list. Its own error would quote the
// password. An unescaped comma or slash in a password would make a part of it a host name.
func validURLs(list string) bool {
	for i, text := range strings.Split(list, ",") {
		if text = strings.TrimSpace(text); !strings.Contains(text, "://") {
			if i > 0 && strings.Contains(text, "@") {
				return false
			}
			text = "nats://" + text
		}
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || strings.Contains(u.Path+u.RawQuery+u.Fragment, "@") {
			return false
		}
	}
	return true
}
