package nats

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/internal/receive/outage"
)

// bind finds the durable consumer, or creates it.
func (c *Client) bind(ctx context.Context) error {
	if c.source != nil {
		return nil
	}
	js := c.cfg.JetStream
	asking, cancel := c.bound(ctx)
	defer cancel()
	source, err := js.Consumer(asking, c.cfg.Stream, c.cfg.Consumer)
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		source, err = c.create(ctx)
	}
	if err != nil {
		return err
	}
	info := source.CachedInfo()
	if err := fits(info.Config); err != nil {
		return err
	}
	if want := c.given.updated(info.Config); c.cfg.Update && !reflect.DeepEqual(want, info.Config) {
		if source, err = js.UpdateConsumer(ctx, c.cfg.Stream, want); err != nil {
			return fmt.Errorf("apply the changed subjects or ack_wait: %w", err)
		}
		info = source.CachedInfo()
		c.checkSubjects(ctx)
	}
	c.source, c.pin = source, "" // the library keeps the pin with the handle
	c.know(info)
	return nil
}

// silence is after what time without a message the server is asked whether the consumer is
// still there: a request to one that is gone may stay without an answer.
const silence = 5 * time.Second

// bound applies the library's time limit for a request, which it skips if ctx has a deadline of its own.
func (c *Client) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, c.cfg.JetStream.Options().DefaultTimeout)
}

// ask asks the server for the consumer, which is looked for again if it is gone.
func (c *Client) ask(ctx context.Context) (*jetstream.ConsumerInfo, error) {
	ctx, cancel := c.bound(ctx)
	defer cancel()
	info, err := c.source.Info(ctx)
	if errors.Is(err, jetstream.ErrConsumerNotFound) || errors.Is(err, jetstream.ErrStreamNotFound) {
		c.source = nil
	}
	if err != nil {
		return nil, err
	}
	c.know(info)
	outage.Answered(ctx)
	return info, nil
}

// know takes note of what the server says. Another consumer of the same name may be one of
// another stream of the same name: numbers mean other messages there, and what is in hand
// must not be acknowledged any more. What it has comes from the beginning.
//
// After a restart, old servers name a time of creation that differs by a hair.
func (c *Client) know(info *jetstream.ConsumerInfo) {
	if c.info == nil || info.Created.Sub(c.info.Created).Abs() > time.Second || info.Delivered.Consumer < c.last {
		c.hand.forget()
		c.ready, c.recall, c.last, c.gathering = nil, nil, info.Delivered.Consumer, !c.cfg.Shared
	}
	c.info, c.heard = info, time.Now()
	// The server's own number counts: who made the consumer may have given it another.
	c.patience.Store(int64(info.Config.AckWait))
}

// fits refuses consumers that lose messages without a word.
func fits(have jetstream.ConsumerConfig) error {
	switch {
	case have.AckPolicy != jetstream.AckExplicitPolicy:
		return errors.New("its ack policy is not explicit (hint: let this client make the consumer, under another name)")
	case have.MaxDeliver > 0:
		return fmt.Errorf("it gives a message up after %d deliveries (hint: set max_deliver to -1; dead letters are the consumer's matter)", have.MaxDeliver)
	case len(have.BackOff) > 0:
		return errors.New("it has a backoff of its own (hint: remove that; events that fail wait in the consumer)")
	}
	return nil
}

func (c *Client) pinned() bool { return c.info.Config.PriorityPolicy == jetstream.PriorityPolicyPinned }

// pins reports whether a server can pin a client: since 2.11.
func pins(version string) bool {
	major, rest, _ := strings.Cut(version, ".")
	minor, _, _ := strings.Cut(rest, ".")
	x, errMajor := strconv.Atoi(major)
	y, errMinor := strconv.Atoi(minor)
	return errMajor == nil && errMinor == nil && (x > 2 || x == 2 && y >= 11)
}
