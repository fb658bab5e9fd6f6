package rabbitmq

import (
	"context"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/relay"
)

// call is the state of one Publish. It belongs to its goroutine alone.
type call struct {
	b      *Broker
	l      *link
	events []relay.Event
	errs   []error
	chains keychain.Chains
	// ready are the events that wait for no other, in the order in which they
	// came to be so. Each key has at most one here or on its way.
	ready []int32
	// missing are the errors of queues that could not be made.
	missing map[string]error
	msg     amqp.Publishing
}

func newCall(b *Broker, l *link, events []relay.Event, errs []error) *call {
	c := &call{
		b: b, l: l, events: events, errs: errs,
		msg: amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: make(amqp.Table, 16)},
	}
	c.chains, c.ready = keychain.New(events)
	return c
}

// accept lets the next event of the key follow.
func (c *call) accept(i int32) {
	if next := c.chains.Next(i); next >= 0 {
		c.ready = append(c.ready, next)
	}
}

// fail decides an event and the rest of its key.
func (c *call) fail(i int32, err error) { c.chains.Fail(c.errs, i, err) }

// turn sends what is ready for one exchange, and what becomes ready for it, until
// all of it has an answer. Nearly every call is one turn. One that mixes exchanges
// has a turn for each, on a channel for each, so that a missing exchange takes no
// other event along.
func (c *call) turn(ctx context.Context) {
	exchange, key := split(c.events[c.ready[0]].Destination)
	if exchange == "" {
		c.b.used.note(key)
	}
	ch, err := c.l.take(ctx, room(len(c.events), c.b.cfg.MaxPending))
	if err != nil {
		c.giveUp(func(e *relay.Event) error { return notSent(e, err) })
		return
	}
	t := &turn{call: c, ch: ch, exchange: exchange}
	t.run(ctx)
	c.ready = append(c.ready, t.others...)
	switch {
	case ch.IsClosed():
	case t.unsure:
		c.l.leave(ch)
	default:
		c.l.give(ch)
	}
}

// giveUp decides everything that is ready.
func (c *call) giveUp(err func(*relay.Event) error) {
	for _, i := range c.ready {
		c.fail(i, err(&c.events[i]))
	}
	c.ready = nil
}
