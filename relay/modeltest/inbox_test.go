package modeltest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// # A SQL inbox that moves
//
// In a switchover, the inbox's name moves to a clone of its server. A relay's connections stay with
// the old server until it looks. All other rules hold, and in the end the server behind the name has
// every event that any server has accepted, in the order of each key, and "status" shows no gap.
// The checkpoint has one of the [troubles]. Relays without branches may make competing claims, which keep no order.
func TestModel_AnInboxGetsItsEventsAgainAfterASwitchover(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	moving := []string{"write", "write", "write", "switchover"}
	rapid.Check(t, func(rt *rapid.T) {
		var h history
		switch rapid.SampledFrom([]string{"faultless", "crashes", "standbys"}).Draw(rt, "kind") {
		case "faultless":
			h = drawHistory(rt, moving, joining, []string{"outage"})
		case "crashes":
			h = drawHistory(rt, moving, joining, []string{"crash", "restart"})
		case "standbys": // with routes that never come into force
			h = drawHistory(rt, moving, []string{"surge"})
			h.branches, h.rollouts = rapid.Uint64Min(1).Draw(rt, "routes"), true
		}
		h.leases, h.inbox, h.maxAttempts, h.resolves, h.perEvent = true, true, 0, false, 0
		h.checkpoint = rapid.SampledFrom(troubles).Draw(rt, "checkpoint")
		h.competes = h.branches == 0 && rapid.Bool().Draw(rt, "competes")
		h.steps = append(withTrickle(rt, h.steps), step{op: "hang up", wait: time.Minute})
		h.must(t, rt)
	})
}

// inbox has what each server has applied, in order. The name leads to the last server.
type inbox struct {
	mu       sync.Mutex
	servers  [][]arrival
	accepted map[arrival]bool
}

func (x *inbox) switchOver() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.servers = append(x.servers, slices.Clone(x.servers[len(x.servers)-1]))
}

func (w *world) checkInbox(ctx context.Context) (breaches []string) {
	if gaps, err := operate.Gaps(ctx, w.db.(inMemory).Connect().OperatorBackend()); err != nil || len(gaps) > 0 {
		breaches = append(breaches, fmt.Sprintf("gaps: %+v, %v", gaps, err))
	}
	x := &w.inbox
	last, byBody := x.servers[len(x.servers)-1], map[string]*written{}
	for at := range x.accepted {
		if !slices.Contains(last, at) {
			breaches = append(breaches, fmt.Sprintf("lost in a switchover: %v", at))
		}
	}
	for _, e := range w.model.events {
		byBody[e.body()] = e
	}
	for i, early := range last {
		for _, late := range last[i+1:] {
			a, b := byBody[late.body], byBody[early.body]
			if early.place == late.place && !scheduled(a) && !scheduled(b) && w.model.orders(a, b) {
				breaches = append(breaches, fmt.Sprintf("out of order in the inbox: %v after %v", late, early))
			}
		}
	}
	return breaches
}

// inboxClient is one relay's broker. Only an event's first delivery gets the verdict of the world.
type inboxClient struct {
	relay.Broker
	*inbox
	connected int
}

func (*inboxClient) Moves() bool                      { return true }
func (*inboxClient) Concurrency() int                 { return 4 }
func (*inboxClient) Destination(e relay.Event) string { return e.Destination }

func (c *inboxClient) Locate(context.Context) (relay.Site, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.connected = len(c.servers) - 1
	return relay.Site{ID: fmt.Sprint(c.connected), Name: fmt.Sprint("server ", c.connected)}, nil
}

func (c *inboxClient) Publish(ctx context.Context, events []relay.Event) []error {
	at := arrival{events[0].Destination, string(events[0].Payload)}
	c.mu.Lock()
	server, again := c.connected, c.accepted[at]
	c.mu.Unlock()
	if relay.SiteOf(ctx) != fmt.Sprint(server) {
		return []error{relay.Unavailable(relay.ErrOtherSite)}
	}
	errs := []error{nil}
	if !again {
		errs = c.Broker.Publish(ctx, events)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if errs[0] == nil && !slices.Contains(c.servers[server], at) {
		c.servers[server], c.accepted[at] = append(c.servers[server], at), true
	}
	return errs
}
