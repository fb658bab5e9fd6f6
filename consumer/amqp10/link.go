package amqp10

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
)

// link receives from a queue, or from one session of Service Bus.
type link struct {
	source   *subscription
	receiver *amqp.Receiver
	// fullWindow is how many messages the link may hold once it is safe to prefetch.
	fullWindow int
	// refills gives the server new credit as messages are acknowledged. Without it, the link
	// gets one window of messages in all.
	refills bool
	// emptied is called with mu held when the last held message has been acknowledged. It may be nil.
	emptied func()

	mu     sync.Mutex
	window int
	credit int
	// settling counts the acknowledgements in flight. Their messages have left held.
	settling int
	held     map[*amqp.Message]context.CancelFunc // which ends the renewal of the message's lock, or its timer
}

// newLink begins with one message if the queue may have a delivery limit.
func newLink(s *subscription, receiver *amqp.Receiver, window int) *link {
	l := &link{source: s, receiver: receiver, fullWindow: window, held: map[*amqp.Message]context.CancelFunc{}}
	if s.limit != nil {
		window = 1
	}
	l.window, l.credit = window, window
	return l
}

// receive passes messages on until ctx ends or the link fails.
func (l *link) receive(ctx context.Context) error {
	if err := l.receiver.IssueCredit(uint32(l.window)); err != nil {
		return err
	}
	defer l.stopTimers()
	for {
		m, err := l.receiver.Receive(ctx, nil)
		if err != nil {
			return err
		}
		if !l.hold(ctx, m) {
			return ctx.Err()
		}
		acknowledged, err := l.widen(m)
		if err != nil {
			return err
		}
		l.source.offer(l.delivery(m, acknowledged))
	}
}

func (l *link) stopTimers() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, stop := range l.held {
		stop()
	}
}

// widen opens the full window, unless the message has to stay alone. It returns what [redelivery.Guard.Arrive] does.
func (l *link) widen(m *amqp.Message) (acknowledged func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.source
	if s.limit == nil || l.window > 1 {
		return nil, nil //nolint:nilnil // the message need not stay alone
	}
	failed := 0
	if m.Header != nil {
		failed = int(m.Header.DeliveryCount)
	}
	acknowledged = s.guard.Arrive(s.log, *s.limit, failed)
	if more := l.fullWindow - l.window; acknowledged == nil && more > 0 {
		l.window, l.credit = l.fullWindow, l.credit+more
		err = l.receiver.IssueCredit(uint32(more))
	}
	return acknowledged, err
}

// hold records a message, and reports whether the link is still in use.
func (l *link) hold(ctx context.Context, m *amqp.Message) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.credit--
	l.held[m] = func() {}
	if ctx.Err() != nil {
		return false
	}
	if s := l.source; s.conn.Server == amqp10conn.ServiceBus && s.cfg.Shared {
		until, _ := m.Annotations["x-opt-locked-until"].(time.Time)
		ctx, l.held[m] = context.WithCancel(ctx)
		s.running.Go(func() {
			err := keepLock(ctx, until, func() (time.Time, error) { return s.conn.RenewMessageLock(l.receiver, m) })
			if err != nil && amqp10conn.Status(err) != statusLockLost { // then the message comes again
				s.end(err)
			}
		})
	}
	if s := l.source; s.longestHold > 0 {
		late := time.AfterFunc(s.longestHold, func() { s.end(errHeldTooLong) })
		l.held[m] = func() { late.Stop() }
	}
	l.refill()
	return true
}

// empty needs mu.
func (l *link) empty() bool { return len(l.held) == 0 && l.settling == 0 }

// refill waits until it can double the credit, because each grant is a frame.
func (l *link) refill() {
	if free := l.window - len(l.held) - l.credit; l.refills && free > 0 && free >= l.credit && l.receiver.IssueCredit(uint32(free)) == nil {
		l.credit += free
	}
}

func (l *link) delivery(m *amqp.Message, acknowledged func()) consumer.Delivery {
	d := consumer.Delivery{
		Message: amqp10conn.Read(m), Properties: amqp10conn.Properties(m), Topic: l.source.cfg.Queue, Lost: l.source.lost,
		Receipt: receipt{l, m, acknowledged},
	}
	// On Service Bus, an event without a key has its message id as the session id.
	if p := m.Properties; p != nil && p.GroupID != nil && p.MessageID != *p.GroupID {
		d.Key = *p.GroupID
	}
	if number, ok := m.Annotations["x-opt-sequence-number"].(int64); ok && l.source.conn.Server == amqp10conn.ServiceBus {
		d.Position = strconv.FormatInt(number, 10)
		d.Time, _ = m.Annotations["x-opt-enqueued-time"].(time.Time)
	}
	if p := m.Properties; p != nil && p.MessageID != nil {
		d.ID = fmt.Sprint(p.MessageID)
	}
	return d
}

// unlockMessages releases what the link holds. Service Bus would keep those messages locked
// after the link has ended, and then count a failed delivery for each.
func (l *link) unlockMessages() {
	l.mu.Lock()
	l.refills = false
	l.mu.Unlock()
	// With credit left, a released message would come straight back.
	_ = l.source.conn.Do(func(ctx context.Context) error { return l.receiver.DrainCredit(ctx, nil) })
	l.mu.Lock()
	messages := slices.Collect(maps.Keys(l.held))
	clear(l.held)
	l.mu.Unlock()
	for m := l.receiver.Prefetched(); m != nil; m = l.receiver.Prefetched() {
		messages = append(messages, m)
	}
	var releasing sync.WaitGroup
	for _, m := range messages {
		releasing.Go(func() {
			_ = l.source.conn.Do(func(ctx context.Context) error { return l.receiver.ReleaseMessage(ctx, m) })
		})
	}
	releasing.Wait()
}

// receipt is a message in hand.
type receipt struct {
	link    *link
	message *amqp.Message
	// acknowledged is set for a message that is taken alone.
	acknowledged func()
}

var errReleased = errors.New("the message has gone back to the server")

// Ack implements [consumer.Receipt].
func (r receipt) Ack(ctx context.Context) error {
	l := r.link
	l.mu.Lock()
	stopRenewal, held := l.held[r.message]
	if !held {
		l.mu.Unlock()
		return errReleased
	}
	stopRenewal()
	delete(l.held, r.message)
	l.settling++
	l.mu.Unlock()
	err := l.receiver.AcceptMessage(ctx, r.message)
	if err == nil && r.acknowledged != nil {
		r.acknowledged()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.settling--
	l.refill()
	if l.empty() && l.emptied != nil {
		l.emptied()
	}
	return amqp10conn.Explain(err)
}

// Return implements [consumer.Receipt]. The message goes back with the others when its link ends.
func (receipt) Return(context.Context) error { return nil }
