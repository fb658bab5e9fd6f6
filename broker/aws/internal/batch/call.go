package batch

import (
	"errors"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/relay"
)

// call is the state of one Publish. Only its own goroutine touches it.
type call struct {
	events []relay.Event
	errs   []error
	chains keychain.Chains
	// ready are events that wait for no other, in the order in which they became so.
	ready []int32
	// alone are events to send in a request of their own.
	alone map[int32]bool
	// stop is why nothing more is sent: the destination is unavailable.
	stop error
	// wrap names the event's topic in an error.
	wrap func(*relay.Event, error) error
	// heard: the service has decided some event by itself.
	heard bool
}

func newCall(events []relay.Event, wrap func(*relay.Event, error) error) *call {
	c := &call{
		wrap:   wrap,
		events: events,
		errs:   make([]error, len(events)),
		alone:  map[int32]bool{},
	}
	c.chains, c.ready = keychain.New(events)
	return c
}

// take records what a request came to.
func (c *call) take(a answer) {
	if errors.Is(a.err, ErrTogether) && len(a.events) > 1 {
		for _, i := range a.events {
			c.alone[i] = true
		}
		c.ready = append(a.events, c.ready...)
		return
	}
	for n, i := range a.events {
		err := a.err
		if err == nil {
			err = a.results[n]
			c.heard = true
		}
		if c.stop == nil && relay.IsUnavailable(err) {
			c.stop = err
		}
		if err != nil {
			err = c.wrap(&c.events[i], err)
		}
		c.decide(i, err)
	}
}

// decide records the result of an event, and with a failure that of all later ones
// of its key.
func (c *call) decide(i int32, err error) {
	if err != nil {
		c.chains.Fail(c.errs, i, err)
	} else if next := c.chains.Next(i); next >= 0 {
		c.ready = append(c.ready, next)
	}
}

// finish decides what was not sent, and why.
func (c *call) finish(cause error) {
	for _, i := range c.ready {
		c.decide(i, c.wrap(&c.events[i], cause))
	}
	if c.stop == nil || c.heard {
		return
	}
	// The call failed as a whole: nothing is held by another event of its key.
	for i, err := range c.errs {
		if errors.Is(err, relay.ErrHeld) {
			c.errs[i] = c.wrap(&c.events[i], c.stop)
		}
	}
}
