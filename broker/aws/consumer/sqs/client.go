package sqs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/protocol/redelivery"
	"github.com/postrider/postrider/internal/receive/outage"
)

// Client receives from SQS. It implements [consumer.Client] and [consumer.Extender].
type Client struct {
	cfg     Config
	session *session.Session[*sqs.Client]
	done    gatherer // acknowledgements
	back    gatherer // messages that are handed back
	// extending keeps a message that is handed back from being extended after that.
	extending sync.RWMutex

	// What follows belongs to whoever receives.
	receiving chan struct{} // held by Receive and Close
	closed    bool
	answer    chan answer // of the request on its way, nil if there is none
	checked   time.Time   // when the redrive policy was found safe, or could not be read
	// limitUnknown says that it could not be read. Messages then come one at a time, unless the
	// last one was fresh.
	limitUnknown, fresh bool
	guard               redelivery.Guard
	alone               *receipt // the last message, if no other may be taken until it has ended

	mu    sync.Mutex
	url   string              // of the queue, once it is known
	held  map[string]*receipt // what was received and has not ended, by its id
	ready []*receipt          // those of them that Receive has not returned
}

// answer is what became of a request for messages.
type answer struct {
	received []types.Message
	err      error
}

var (
	_ consumer.Client   = (*Client)(nil)
	_ consumer.Extender = (*Client)(nil)
)

var errClosed = errors.New("sqs consumer: closed")

// stand is how long a request stands when there are no messages. Close waits for its end.
const stand = 2 * time.Second

// New returns a client. It asks SQS nothing: the first Receive does.
func New(cfg Config) (*Client, error) {
	cfg = cfg.withDefaults()
	reach, err := session.SQS.Configure(cfg.AWS, 0)
	if err := errors.Join(err, cfg.validate()); err != nil {
		return nil, err
	}
	reach.RequestTimeout += stand
	c := &Client{cfg: cfg, receiving: make(chan struct{}, 1), held: map[string]*receipt{}}
	c.session = session.New(session.SQS, reach, func(cfg sdk.Config) *sqs.Client {
		return sqs.NewFromConfig(cfg, func(o *sqs.Options) {
			o.DisableMessageChecksumValidation = true // MD5, which does not exist where FIPS 140 holds
		})
	})
	c.done.send, c.back.send = c.delete, c.handBack
	return c, nil
}

// Receive implements [consumer.Client].
func (c *Client) Receive(ctx context.Context, limit int) ([]consumer.Delivery, error) {
	c.receiving <- struct{}{}
	defer func() { <-c.receiving }()
	if c.closed {
		return nil, errClosed
	}
	for {
		if r := c.take(limit); len(r) > 0 {
			return c.deliveries(r), nil
		}
		if c.answer == nil {
			n, err := c.room(ctx, min(limit, most))
			if err != nil {
				return nil, fmt.Errorf("sqs queue %q: %w", c.cfg.Queue, err)
			}
			c.answer = make(chan answer, 1)
			go c.ask(context.WithoutCancel(ctx), n, c.answer)
		}
		select {
		case a := <-c.answer:
			c.answer = nil
			if a.err != nil {
				return nil, fmt.Errorf("sqs queue %q: %w", c.cfg.Queue, a.err)
			}
			c.keep(a.received)
			c.noteReceives(outage.Logger(ctx), a.received)
			outage.Answered(ctx)
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// room waits until messages may be requested, and returns how many.
func (c *Client) room(ctx context.Context, limit int) (int, error) {
	if c.alone != nil {
		outage.Answered(ctx)
		select {
		case <-c.alone.over:
			c.alone = nil
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
	}
	err := c.checkRedrive(ctx)
	if c.limitUnknown && !c.fresh {
		return 1, err
	}
	return limit, err
}

// noteReceives decides by the counts of new messages how the next ones are requested.
func (c *Client) noteReceives(log *slog.Logger, received []types.Message) {
	if !c.limitUnknown || len(received) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range received {
		if c.guard.Arrive(log, unknownRedrive, failedReceives(&m)) != nil {
			c.alone, c.fresh = c.held[sdk.ToString(m.MessageId)], false
			return
		}
	}
	c.fresh = true
}

func (c *Client) take(limit int) []*receipt {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := min(limit, len(c.ready))
	taken := c.ready[:n:n]
	c.ready = c.ready[n:]
	return taken
}

// keep takes messages in hand. A copy of one that is there only renews its handle: SQS
// had given the first up, and takes no answer to that.
func (c *Client) keep(received []types.Message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range received {
		id := sdk.ToString(m.MessageId)
		if r := c.held[id]; r != nil {
			r.handle = m.ReceiptHandle
			continue
		}
		c.held[id] = &receipt{client: c, id: id, handle: m.ReceiptHandle, message: m, over: make(chan struct{})}
		c.ready = append(c.ready, c.held[id])
	}
}

// Patience implements [consumer.Extender].
func (c *Client) Patience() time.Duration { return c.cfg.Visibility }

// Extend implements [consumer.Extender]. It extends also what Receive has not returned.
func (c *Client) Extend(ctx context.Context, _ []consumer.Receipt) error {
	c.mu.Lock()
	all := slices.Collect(maps.Values(c.held))
	c.mu.Unlock()
	var errs []error
	for batch := range slices.Chunk(all, most) {
		errs = append(errs, c.extend(ctx, batch)...)
	}
	return errors.Join(errs...)
}

func (c *Client) extend(ctx context.Context, batch []*receipt) []error {
	c.extending.Lock()
	defer c.extending.Unlock()
	if batch = slices.DeleteFunc(batch, c.ended); len(batch) == 0 {
		return nil
	}
	return c.show(ctx, batch, c.cfg.Visibility)
}

// Close implements [consumer.Client].
func (c *Client) Close(ctx context.Context) error {
	c.receiving <- struct{}{}
	defer func() { <-c.receiving }()
	if c.closed {
		return nil
	}
	c.closed = true
	if c.answer != nil {
		c.keep((<-c.answer).received)
	}
	for batch := range slices.Chunk(c.take(math.MaxInt), most) {
		c.handBack(ctx, batch) // if that fails they come again later
	}
	c.session.Close()
	return nil
}
