package rabbitmq

import (
	"cmp"
	"context"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/internal/contract/errclass"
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
	// forbidden are the destinations whose routing key the user may not write to.
	forbidden map[string]bool
	// isolating says that events are sent one at a time, so that a refusal names its event.
	isolating bool
	msg       amqp.Publishing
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
	c.errs[i] = nil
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

// giveUp decides everything that is ready. An event that waits to be resent keeps its error.
func (c *call) giveUp(err func(*relay.Event) error) {
	for _, i := range c.ready {
		c.fail(i, cmp.Or(c.errs[i], keychain.Untried(err(&c.events[i]))))
	}
	c.ready = nil
}

// turn is what a call does with one exchange, on one channel.
type turn struct {
	*call
	ch       *channel
	exchange string
	others   []int32         // ready for another exchange
	flying   []flight        // sent and without an answer, in the order of sending
	returned map[string]bool // ids of messages that no queue took
	unsure   bool            // something was sent and given up
}

type flight struct {
	event   int32
	confirm *amqp.DeferredConfirmation
}

func (t *turn) run(ctx context.Context) {
	for {
		t.send(ctx)
		if len(t.flying) == 0 {
			if ctx.Err() != nil {
				t.stop(late(ctx))
			}
			return
		}
		select {
		case <-t.flying[0].confirm.Done():
			if !t.land(ctx) {
				return
			}
		case <-ctx.Done():
			t.stop(late(ctx))
			return
		case <-t.b.closed.Done():
			t.stop(func(*relay.Event, bool) error { return relay.Unavailable(errClosed) })
			return
		case <-t.l.blocked.done():
			if err := t.l.blocked.err(); err != nil { // else it has just ended
				t.stop(func(*relay.Event, bool) error { return err })
				return
			}
		}
	}
}

func late(ctx context.Context) func(*relay.Event, bool) error {
	return func(e *relay.Event, sent bool) error { return gaveUp(e, sent, context.Cause(ctx)) }
}

// send sends what is ready, as far as there may be unconfirmed messages.
func (t *turn) send(ctx context.Context) {
	most := cap(t.ch.returns)
	if t.isolating {
		most = 1
	}
	if len(t.ready) == 0 || len(t.flying) >= most {
		return
	}
	t.l.wire.hold()
	defer t.l.wire.release()
	for len(t.ready) > 0 && len(t.flying) < most && ctx.Err() == nil {
		i := t.ready[0]
		e := &t.events[i]
		exchange, key := split(e.Destination)
		if exchange != t.exchange {
			t.ready, t.others = t.ready[1:], append(t.others, i)
			continue
		}
		if err := t.missing[key]; err != nil && exchange == "" {
			t.ready = t.ready[1:]
			t.fail(i, err)
			continue
		}
		if t.forbidden[e.Destination] {
			t.ready = t.ready[1:]
			t.fail(i, forbiddenKey(e))
			continue
		}
		err := checkAddress(exchange, key)
		if err == nil {
			err = t.l.spell(&t.msg, e)
		}
		if err != nil {
			t.ready = t.ready[1:]
			t.fail(i, relay.Permanent(fmt.Errorf("publish to rabbitmq, topic %q: %w", e.Topic, err)))
			continue
		}
		confirm, err := t.ch.PublishWithDeferredConfirm(exchange, key, true, false, t.msg)
		t.msg.Body = nil // the event's payload is not ours to keep
		if isClosed(err) {
			return // land says why; it was not sent
		}
		t.ready = t.ready[1:]
		if err != nil {
			// A write that broke off: of unknown fate. The client notices that its
			// connection is of no more use only when it writes the next heartbeat.
			_ = t.l.wire.Close()
			t.fail(i, fmt.Errorf("publish to rabbitmq, topic %q: %w", e.Topic, err))
			continue
		}
		t.flying = append(t.flying, flight{i, confirm})
	}
}

// land decides the oldest flight, which has an answer or has lost its channel. It
// reports whether the channel can go on.
func (t *turn) land(ctx context.Context) bool {
	f := t.flying[0]
	if !f.confirm.Acked() && t.ch.IsClosed() {
		t.lost(t.ch.reason(ctx))
		return false
	}
	t.flying = t.flying[1:]
	t.decide(f)
	return true
}

// decide reads an answer. The server sends a return before the confirm of the same
// message, and the client hands both on in one goroutine: what was returned is
// known here.
func (t *turn) decide(f flight) {
	e := &t.events[f.event]
	t.collect()
	switch {
	case t.returned[messageID(e.Identity)]:
		if t.exchange == "" {
			t.b.queues.forget(e.Destination)
		}
		t.fail(f.event, t.b.unroutable(e))
	case !f.confirm.Acked():
		t.fail(f.event, refused(e))
	default:
		t.accept(f.event)
	}
}

func (t *turn) collect() {
	for {
		select {
		case r, ok := <-t.ch.returns:
			if !ok {
				return
			}
			if t.returned == nil {
				t.returned = make(map[string]bool)
			}
			t.returned[r.MessageId] = true
		default:
			return
		}
	}
}

// stop ends a turn whose answers cannot be waited for. Those that came count.
func (t *turn) stop(err func(e *relay.Event, sent bool) error) {
	t.sweep()
	for _, f := range t.flying {
		t.fail(f.event, err(&t.events[f.event], true))
	}
	t.unsure, t.flying = t.unsure || len(t.flying) > 0, nil
	t.ready, t.others = append(t.ready, t.others...), nil
	t.giveUp(func(e *relay.Event) error { return err(e, false) })
}

// sweep decides what has been confirmed and leaves the rest.
func (t *turn) sweep() {
	left := t.flying[:0]
	for _, f := range t.flying {
		if f.confirm.Acked() {
			t.decide(f)
		} else {
			left = append(left, f)
		}
	}
	t.flying = left
}

// lost ends a turn whose channel has closed. What was on its way and is not
// confirmed is of unknown fate, unless the reason tells. If the server refused one message, the
// others are sent again: they would otherwise fail with it in each batch that they share.
func (t *turn) lost(why *amqp.Error) {
	t.sweep()
	flying := t.flying
	t.flying = nil
	if err := closedFor(t.exchange, why); err != nil && !forbidsKey(why) {
		for _, f := range flying {
			t.fail(f.event, err(&t.events[f.event]))
		}
		ready := t.ready
		t.ready = nil
		for _, i := range ready {
			if exchange, _ := split(t.events[i].Destination); exchange == t.exchange {
				t.fail(i, err(&t.events[i]))
			} else {
				t.others = append(t.others, i)
			}
		}
		return
	}
	limit, tooLarge := t.l.learn(why)
	var again []int32
	for _, f := range flying {
		e := &t.events[f.event]
		switch err := closedBy(e, why); {
		case !soft(why):
			t.fail(f.event, err)
		case tooLarge && len(e.Payload) > limit:
			t.fail(f.event, errclass.TooLarge(relay.Permanent(err)))
		case len(flying) > 1:
			t.errs[f.event], again = err, append(again, f.event)
		case forbidsKey(why):
			if t.forbidden == nil {
				t.forbidden = make(map[string]bool)
			}
			t.forbidden[e.Destination] = true
			t.fail(f.event, forbiddenKey(e))
		default: // it was alone: the answer is for it
			t.fail(f.event, relay.Rejected(err))
		}
	}
	t.isolating = t.isolating || len(again) == len(flying)
	t.ready = append(again, t.ready...)
}
