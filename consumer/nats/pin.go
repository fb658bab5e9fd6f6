package nats

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/xtime"
)

// pinHolder returns the server's name for the client that it had pinned at the last look, or "".
func (c *Client) pinHolder() string {
	if len(c.info.PriorityGroups) == 0 {
		return ""
	}
	return c.info.PriorityGroups[0].PinnedClientID
}

// holdsUnpinned reports whether the client has lost its pin and still has messages in hand. The
// server may pin it again or pin another client, and announces neither.
func (c *Client) holdsUnpinned() bool {
	return c.pinned() && !c.cfg.Shared && c.pin == "" && !c.hand.empty()
}

// handOver gives up all messages, because another client is active and cannot end its gathering
// without them. The caller returns those that it has, also one that waits for a retry.
func (c *Client) handOver(ctx context.Context) error {
	close(c.lost)
	c.lost, c.gathering, c.handingOver = make(chan struct{}), true, true
	return c.handBack(ctx)
}

// awaitHandOver is one step of waiting until the caller has used each receipt. A gathering that
// counted a message which is then returned would let later messages of its key pass.
func (c *Client) awaitHandOver(ctx context.Context, _ int) error {
	if c.handingOver = !c.hand.empty(); !c.handingOver {
		return nil
	}
	xtime.Sleep(ctx, 10*time.Millisecond)
	return context.Cause(ctx)
}

// unpin lets another client continue at once. If it fails, the pin expires after AckWait. The
// server removes the pin of any client, so unpin first checks that this one still has it.
func (c *Client) unpin(ctx context.Context) {
	if c.pin == "" || c.source == nil {
		return
	}
	stream, err := c.cfg.JetStream.Stream(ctx, c.cfg.Stream)
	if err != nil {
		return
	}
	if _, err := c.ask(ctx); err == nil && c.pinHolder() == c.pin {
		_ = stream.UnpinConsumer(ctx, c.cfg.Consumer, c.info.Config.PriorityGroups[0])
	}
}
