package amqp10

import (
	"cmp"
	"context"
	"fmt"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/relay"
)

// call is one Publish. Its own goroutine decides what to send and records the results. The
// library's calls can outlast a context, so they run in other goroutines, which get copies of
// the events and never touch the caller's slices.
type call struct {
	conn   *connection
	events []relay.Event
	errs   []error
	chains keychain.Chains
	window int
	// isolating says that the server has ended a link because of a message. From then on the
	// window is 1, so that the next such refusal names its event, and failed links are replaced.
	isolating bool
	// accepted says that the server has accepted an event.
	accepted bool

	ready    []int32        // the events that may be sent next
	inFlight map[int32]bool // the events that have no result yet
	links    map[string]*link
	results  chan result
}

// link sends a call's messages to one destination.
type link struct {
	queue chan transfer
	// unsettled counts its messages without a result, and failed says that one got no outcome.
	unsettled int
	failed    bool
	// broken says that the server reported a fault of its own, so no later call gets the link.
	broken bool
	// attached gets the sender, or nil, once.
	attached chan *amqp10conn.Sender
}

type transfer struct {
	event   int32
	message *amqp.Message
}

// result is what became of a message. Without an outcome, the link cannot be used again.
type result struct {
	event   int32
	err     error
	outcome bool
	broken  bool // the server reported a fault of its own, see isBroken
	untried bool // the link had ended before its turn
}

func newCall(conn *connection, events []relay.Event, errs []error, window int) *call {
	c := &call{conn: conn, events: events, errs: errs, inFlight: map[int32]bool{}, links: map[string]*link{}}
	c.chains, c.ready = keychain.New(events)
	c.window = min(window, len(c.ready))
	c.results = make(chan result, c.window) // nobody blocks after the call has returned
	return c
}

func (c *call) run(ctx context.Context) {
	// The library would make the deadline that of a write, whose failure ends the connection.
	sending, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer c.release()
	defer stop()
	for ctx.Err() == nil && len(c.ready)+len(c.inFlight) > 0 {
		if len(c.ready) > 0 && len(c.inFlight) < c.window {
			c.start(sending, c.ready[0])
			c.ready = c.ready[1:]
			continue
		}
		select {
		case r := <-c.results:
			c.record(r)
		case <-ctx.Done():
		}
	}
	for len(c.results) > 0 {
		c.record(<-c.results)
	}
	for _, i := range c.ready {
		c.fail(i, cmp.Or(c.errs[i], keychain.Untried(context.Cause(ctx))))
	}
	for i := range c.inFlight {
		c.fail(i, relay.Hint(fmt.Errorf("no outcome from the server: %w", context.Cause(ctx)),
			"if this lasts, see whether the destination is full, or the server is short of disk or memory"))
	}
}

func (c *call) start(ctx context.Context, i int32) {
	e := &c.events[i]
	m, err := encode(e, c.conn.Server)
	if err != nil {
		c.fail(i, relay.Permanent(err))
		return
	}
	l := c.links[e.Destination]
	if l != nil && l.failed && c.isolating {
		l.discard()
		l = nil
	}
	if l == nil {
		l = &link{queue: make(chan transfer, c.window), attached: make(chan *amqp10conn.Sender, 1)}
		c.links[e.Destination] = l
		go l.send(ctx, c.conn, e.Destination, c.results)
	}
	l.unsettled++
	c.inFlight[i] = true
	l.queue <- transfer{i, m}
}

func (c *call) record(r result) {
	l := c.links[c.events[r.event].Destination]
	alone := l.unsettled == 1 && !l.failed
	l.unsettled--
	delete(c.inFlight, r.event)
	c.errs[r.event] = nil
	l.broken = l.broken || r.broken || isBroken(r.err)
	c.accepted = c.accepted || r.err == nil
	if !r.outcome {
		l.failed = true
		blamed := blamesMessage(r.err)
		if r.err = unsettledError(r.err, alone); r.untried {
			r.err = keychain.Untried(r.err)
		}
		if blamed {
			c.isolating, c.window = true, 1
		}
		if blamed && !alone { // the error stands if the call ends before the event is resent
			c.errs[r.event], c.ready = r.err, append(c.ready, r.event)
			return
		}
	}
	if r.err != nil {
		c.fail(r.event, r.err)
	} else if next := c.chains.Next(r.event); next >= 0 {
		c.ready = append(c.ready, next)
	}
}

func (c *call) fail(i int32, err error) {
	c.chains.Fail(c.errs, i, fmt.Errorf("publish to amqp10 address %q: %w", c.events[i].Destination, err))
}

// release hands back the links that are sound and have no unsettled message, and discards the others.
func (c *call) release() {
	if c.accepted {
		c.conn.brokenLinks.Store(0)
	}
	for destination, l := range c.links {
		if l.broken && !c.accepted {
			c.conn.brokenLinks.Add(1)
		}
		if l.unsettled > 0 || l.failed || l.broken {
			l.discard()
			continue
		}
		close(l.queue)
		if sender := <-l.attached; sender != nil {
			c.conn.keep(destination, sender)
		}
	}
}

func (l *link) discard() {
	close(l.queue)
	go func() {
		if sender := <-l.attached; sender != nil {
			sender.Discard()
		}
	}()
}

// send attaches the link, and gives each message of its queue one result.
func (l *link) send(ctx context.Context, conn *connection, destination string, results chan<- result) {
	sender, err := conn.take(destination)
	if err == nil && ctx.Err() != nil { // otherwise a link that takes longer than a call would never be used
		conn.keep(destination, sender)
		l.attached <- nil
		return
	}
	l.attached <- sender
	for t := range l.queue {
		if err != nil {
			results <- result{event: t.event, err: attachError(err), outcome: true, broken: isBroken(err)}
			continue
		}
		if ctx.Err() != nil {
			return
		}
		receipt, err := sender.SendWithReceipt(ctx, t.message, nil)
		if tooLarge(err) {
			results <- result{event: t.event, err: sizeError(sender.MaxMessageSize()), outcome: true}
			continue
		}
		if err != nil {
			results <- result{event: t.event, err: err}
			for t := range l.queue {
				results <- result{event: t.event, err: err, untried: true}
			}
			return
		}
		go func() {
			if state, err := receipt.Wait(ctx); err != nil {
				results <- result{event: t.event, err: err}
			} else {
				rejected, ok := state.(*amqp.StateRejected)
				broken := ok && rejected.Error != nil && isBroken(rejected.Error)
				results <- result{event: t.event, err: outcomeError(state), outcome: true, broken: broken}
			}
		}()
	}
}
