package webhook

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/relay"
)

// call is one Publish.
type call struct {
	*Broker
	*access
	events []relay.Event
	errs   []error
	chains keychain.Chains

	mu sync.Mutex
	// down are the URLs that became unavailable in this call. They get no further
	// request in it: a receiver that asks for patience asks for all its events.
	down map[string]error
}

// run sends the events. The next one of a key follows after the 2xx of the one
// before; keys run side by side.
func (c *call) run(ctx context.Context) {
	var heads []int32
	c.chains, heads = keychain.New(c.events)
	c.chains.Send(heads, max(c.Broker.cfg.Concurrency/callsPerURL/2, 1), c.errs, func(i int32) error {
		e := &c.events[i]
		if err := c.send(ctx, e); err != nil {
			return fmt.Errorf("publish to webhook, topic %q: %w", e.Topic, err)
		}
		return nil
	})
	c.agree()
}

// callsPerURL is how many calls a relay makes at once to what fails as one.
const callsPerURL = 2

// send posts one event, unless its URL is known to be down.
func (c *call) send(ctx context.Context, e *relay.Event) error {
	t, err := c.resolve(e)
	if err != nil {
		return err
	}
	leave, err := c.hosts.enter(ctx, t.url.Host)
	if err != nil {
		return err
	}
	defer leave()
	where := t.url.String()
	c.mu.Lock()
	err = c.down[where]
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if err = c.post(ctx, t, e); relay.IsUnavailable(err) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.down == nil {
			c.down = map[string]error{}
		}
		c.down[where] = err
	}
	return err
}

// agree makes every event say what is wrong, not only the first of its key, where
// the receivers are what failed and took nothing: then no event is behind another.
func (c *call) agree() {
	for _, err := range c.errs {
		if !relay.IsUnavailable(err) && !errors.Is(err, relay.ErrHeld) {
			return
		}
	}
	for i, err := range c.errs {
		if next := c.chains.Next(int32(i)); next >= 0 {
			c.errs[next] = err
		}
	}
}
