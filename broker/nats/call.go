package nats

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	natsgo "github.com/nats-io/nats.go"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/broker/internal/roundtrip"
	"github.com/postrider/postrider/relay"
)

// call is the state of one Publish.
//
// An event is unsent, then sent, then decided. Its state is written by the
// sender and read by the goroutine that handles acks, hence atomic; everything
// else is guarded by acks.mu.
type call struct {
	id     uint64
	events []relay.Event
	errs   []error
	state  []atomic.Uint32
	chains keychain.Chains
	// heads are the events that wait for no other, in slice order.
	heads []int32
	// batches are the atomic batches in flight, by their first event.
	batches map[int32]batch
	// lastAcks has one entry for each stream.
	lastAcks []lastAck

	began  time.Time
	cutoff keychain.Cutoff

	left  int // not decided
	over  bool
	done  chan struct{}
	reply replies
}

const (
	unsent uint32 = iota
	sent
	decided
)

func newCall(ctx context.Context, events []relay.Event, errs []error) *call {
	c := &call{
		events: events,
		errs:   errs,
		cutoff: keychain.NewCutoff(ctx),
		state:  make([]atomic.Uint32, len(events)),
		left:   len(events),
		done:   make(chan struct{}),
	}
	c.chains, c.heads = keychain.New(events)
	return c
}

// sendHeads sends the first event of each key. The connection may be lost or the
// context done at any moment of it; what was not sent then is decided by end.
func (l *link) sendHeads(ctx context.Context, b *Broker, c *call) {
	m := messages.Get().(*message)
	defer messages.Put(m)
	for n, i := range c.heads {
		if c.state[i].Load() == decided { // refused before it was sent
			continue
		}
		select {
		case b.slots <- struct{}{}:
		default:
			select {
			case b.slots <- struct{}{}:
			case <-ctx.Done():
				return
			case <-b.closed.Done():
				return
			}
		}
		if ctx.Err() != nil {
			<-b.slots
			return
		}
		if !c.state[i].CompareAndSwap(unsent, sent) {
			<-b.slots
			continue
		}
		if l.acks.lead(c, i, len(c.heads)-n-1) {
			continue
		}
		if err := m.publish(l.nc, &c.events[i], c.reply.of(i)); err != nil {
			l.acks.decide(c, b, l, i, err)
		}
	}
}

// decided records the outcome of an event that was sent, and tells what follows:
// the next event of its key to send, or -1. The caller holds acks.mu.
func (c *call) decide(i int32, err error) (follow int32) {
	if c.over || !c.state[i].CompareAndSwap(sent, decided) {
		return -2 // answered twice, or too late
	}
	c.settle(i, err)
	if err == nil {
		return c.chains.Next(i)
	}
	c.hold(i)
	return -1
}

// hold decides the rest of a key behind a failed event.
func (c *call) hold(i int32) {
	for i = c.chains.Next(i); i >= 0; i = c.chains.Next(i) {
		if c.state[i].Swap(decided) != decided {
			c.settle(i, relay.ErrHeld)
		}
	}
}

func (c *call) settle(i int32, err error) {
	c.errs[i] = err
	if c.left--; c.left == 0 {
		close(c.done)
	}
}

// acks leads the answers of one connection back to the calls that wait.
//
// The reply subject of an event is "<inbox>.<call>-<index>", both in base 36.
// One subscription to "<inbox>.*" gets them all, in one goroutine.
type acks struct {
	mu    sync.Mutex
	last  uint64
	calls map[uint64]*call
	next  message // scratch for events sent from the ack goroutine
	inbox string

	batcher batcher
	// roundTrip is measured on the first event of each call.
	roundTrip roundtrip.Quickest
}

// replies makes the reply subjects of one call.
type replies struct {
	prefix string
	buf    []byte
}

func (r *replies) of(i int32) string {
	r.buf = strconv.AppendInt(append(r.buf[:0], r.prefix...), int64(i), 36)
	return string(r.buf)
}

// begin makes a call known, so that answers find it.
func (a *acks) begin(c *call) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last++
	c.id, c.began = a.last, time.Now()
	c.reply.prefix = a.inbox + "." + strconv.FormatUint(c.id, 36) + "-"
	a.calls[c.id] = c
}

// end closes a call: after it nothing of the call is sent and nothing of it is
// kept. Whatever has no answer by now is of unknown fate if it was sent.
func (a *acks) end(c *call, b *Broker, cause error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	c.over = true
	delete(a.calls, c.id)
	if c.left == 0 {
		return
	}
	for _, i := range c.heads {
		a.cutOff(c, b, i, cause)
	}
}

// cutOff decides what is left of one key. The first undecided event is the one
// that was on its way, or would have been the next to send.
func (a *acks) cutOff(c *call, b *Broker, i int32, cause error) {
	for ; i >= 0; i = c.chains.Next(i) {
		switch c.state[i].Swap(decided) {
		case decided:
			continue
		case sent:
			a.batcher.abandon(c, i)
			<-b.slots
			c.settle(i, gaveUp(b, &c.events[i], "no ack", cause))
		case unsent:
			c.settle(i, keychain.Untried(gaveUp(b, &c.events[i], "not sent", cause)))
		}
		c.hold(i)
		return
	}
}

func gaveUp(b *Broker, e *relay.Event, what string, cause error) error {
	if cause == nil && b.closed.Raised() {
		return relay.Unavailable(errClosed)
	}
	return fmt.Errorf("publish to nats, topic %q: %s: %w", e.Topic, what, cause)
}

// handle is called for each answer, by the subscription's goroutine.
func (a *acks) handle(b *Broker, l *link, msg *natsgo.Msg) {
	if len(msg.Subject) <= len(a.inbox)+1 {
		return
	}
	callID, index, ok := strings.Cut(msg.Subject[len(a.inbox)+1:], "-")
	if !ok {
		return
	}
	index, isBatch := strings.CutSuffix(index, batchSuffix)
	id, err1 := strconv.ParseUint(callID, 36, 64)
	i, err2 := strconv.ParseUint(index, 36, 31)
	if errors.Join(err1, err2) != nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	c := a.calls[id]
	if c == nil || i >= uint64(len(c.events)) {
		return
	}
	if isBatch {
		a.handleBatch(c, b, l, int32(i), msg.Data)
		return
	}
	err := b.answer(&c.events[i], msg)
	if i == 0 && err == nil { // a refusal may come from a server nearer than the stream
		a.roundTrip.Note(time.Since(c.began))
	}
	a.follow(c, b, l, int32(i), msg.Data, err)
}

// handleBatch takes the answer to a batch. A refusal does not say which event caused it,
// so the events are then sent singly and each gets its own outcome.
func (a *acks) handleBatch(c *call, b *Broker, l *link, first int32, answer []byte) {
	pending, ok := c.batches[first]
	if !ok {
		return
	}
	if pending.storedBy(answer) {
		a.follow(c, b, l, a.batcher.accept(c, first), answer, nil)
		return
	}
	if pending.leads { // it may only have begun with a duplicate, which the single event's answer will show
		a.batcher.release(c, first)
	} else {
		a.batcher.abandon(c, first)
	}
	if err := a.send(c, l, first); err != nil {
		a.follow(c, b, l, first, nil, err)
	}
}

func (a *acks) send(c *call, l *link, i int32) error {
	return a.next.publish(l.nc, &c.events[i], c.reply.prefix+strconv.FormatInt(int64(i), 36))
}

// lead is [batcher.lead] if the server is distant. A lost connection may have decided the event meanwhile.
func (a *acks) lead(c *call, first int32, moreKeys int) bool {
	roundTrip := a.roundTrip.Get()
	if roundTrip < farRoundTrip || c.chains.Next(first) < 0 || c.cutoff.Passed() {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return c.state[first].Load() == sent && a.batcher.lead(c, first, moreKeys, roundTrip)
}

// forgetServer is told that the next connection may lead to another server.
func (a *acks) forgetServer() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.roundTrip.Forget()
	a.batcher.lately = nil
}

// decide records the failure of a send.
func (a *acks) decide(c *call, b *Broker, l *link, i int32, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.follow(c, b, l, i, nil, err)
}

// follow decides an event and sends what it was in the way of. The slot of the
// event passes to its follower. A follower that cannot be sent is decided in the
// next turn, and with it the rest of its key.
func (a *acks) follow(c *call, b *Broker, l *link, i int32, answer []byte, err error) {
	for {
		next := c.decide(i, err)
		if next == -2 {
			return
		}
		if err == nil {
			c.keepAck(i, answer)
		}
		if next == -1 {
			<-b.slots
			return
		}
		if !c.state[next].CompareAndSwap(unsent, sent) {
			<-b.slots // refused before it was sent, with the rest of its key
			return
		}
		if c.cutoff.Passed() {
			i, err = next, relay.ErrNotSent
			continue
		}
		if a.batcher.follow(c, i, answer, a.roundTrip.Get()) {
			return
		}
		if err = a.send(c, l, next); err == nil {
			return
		}
		i = next
	}
}

// fail decides every event that is on its way and whose topic or subject matches:
// no answer will come, since the connection was lost or the server refused it
// apart from the reply.
func (a *acks) fail(b *Broker, l *link, match func(*relay.Event) bool, err func(*relay.Event) error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.calls {
		for i := range c.events {
			e := &c.events[i]
			if c.state[i].Load() == sent && match(e) {
				a.batcher.abandon(c, int32(i))
				a.follow(c, b, l, int32(i), nil, err(e))
			}
		}
	}
}
