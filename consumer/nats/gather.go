package nats

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/xtime"
)

// gather is one step of collecting what is outstanding. It asks the server how many messages
// wait for an acknowledgement. When as many are in hand, a [recall] checks that they are the
// same ones. Then nothing is with another client only, on its way, or waits to be redelivered.
//
// No message may end while the server is asked, and a request for messages must not be on its way.
func (c *Client) gather(ctx context.Context, limit int) error {
	if c.batch != nil {
		return c.next(ctx, limit)
	}
	if c.recall != nil {
		switch away := c.hand.doubted(c.recall.receipts); {
		case away == 0:
			slices.SortFunc(c.ready, func(a, b *receipt) int { return cmp.Compare(a.place, b.place) })
			c.gathering, c.recall = false, nil
			return nil
		case c.recall.advances(away, time.Now()):
			return c.next(ctx, away)
		}
		c.recall = nil
	}
	held, ended := c.hand.count()
	info, err := c.ask(ctx)
	if err != nil {
		return err
	}
	if !c.pinned() && info.NumWaiting > 0 {
		return c.standBy(ctx)
	}
	heldNow, endedNow := c.hand.count()
	if info.NumAckPending == held && held == heldNow && ended == endedNow {
		receipts, err := c.hand.doubt()
		if err == nil && len(receipts) == held {
			c.recall, c.last = &recall{receipts: receipts}, info.Delivered.Consumer
		}
		return err
	}
	if missing := info.NumAckPending - heldNow; missing > 0 {
		return c.awaitMissing(ctx, missing)
	}
	if info.NumAckPending < heldNow {
		// The stream has dropped some of them, or another client has acknowledged them late.
		// The numbers would never meet; those that come again are the ones that count.
		_, err := c.hand.doubt()
		return err
	}
	xtime.Sleep(ctx, 5*time.Millisecond) // acknowledgements are on their way
	return context.Cause(ctx)
}

// awaitMissing asks for the messages that another client had. Until they are due again, the server
// answers with new ones, which would fill the memory. So the client asks for one at a time, and for
// more only as redeliveries come.
func (c *Client) awaitMissing(ctx context.Context, missing int) error {
	if !c.pinned() { // two clients notice each other only by requests that stand
		return c.next(ctx, missing)
	}
	if c.redelivered == 0 && c.follows > 0 {
		if !xtime.Sleep(ctx, min(c.Patience()/probes, pull/4)) {
			return context.Cause(ctx)
		}
	}
	return c.next(ctx, min(2*c.redelivered+1, missing)) // a request for more would stand until its end
}

// probes is how often awaitMissing asks within AckWait.
const probes = 40

// recall checks that the server still waits for each message in hand. Equal numbers do not
// prove that: another client may have acknowledged a message in hand, and may have one that is
// missing here. So the client asks for all of its messages again. The server never redelivers
// an acknowledged message, so each one that comes back was among those that it had counted.
type recall struct {
	receipts []*receipt
	away     int       // how many had not come back at the last look
	until    time.Time // when to give up, unless another one comes back
}

// advances reports whether more messages may still come back.
func (r *recall) advances(away int, now time.Time) bool {
	if away != r.away {
		r.away, r.until = away, now.Add(pull)
	}
	return now.Before(r.until)
}

// standBy leaves the consumer to another client that asks for messages.
func (c *Client) standBy(ctx context.Context) error {
	if err := c.handOver(ctx); err != nil {
		return err
	}
	xtime.Sleep(ctx, pull/4+rand.N(pull)) // two that meet must not wait in step
	return context.Cause(ctx)
}

// handBack returns what was kept back to the server.
func (c *Client) handBack(ctx context.Context) error {
	kept := c.ready
	c.ready, c.recall = nil, nil
	var failed error
	for _, r := range kept {
		failed = cmp.Or(failed, r.Return(ctx))
	}
	return failed
}
