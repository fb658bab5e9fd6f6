package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/internal/dial"
	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/relay"
)

// maxChecked bounds how many queues Check looks at.
const maxChecked = 50

// used remembers queues that events were sent to by name, for Check.
type used struct {
	mu    sync.Mutex
	names map[string]bool
}

func (u *used) note(queue string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.names == nil {
		u.names = make(map[string]bool)
	}
	if len(u.names) < maxChecked {
		u.names[queue] = true
	}
}

func (u *used) list() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Sorted(maps.Keys(u.names))
}

// Check implements [relay.Checker]. It looks at the queues that events were sent to
// by name. What is behind an exchange AMQP does not tell.
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	l, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer l.wire.cutAfter(ctx)()
	var found []relay.Finding
	for _, name := range b.used.list() {
		of, _, err := l.judge(ctx, name)
		if err != nil {
			return found, err
		}
		found = append(found, of...)
	}
	return found, nil
}

// CheckDestination implements [relay.DestinationChecker]. A message that is published
// in a transaction and rolled back shows whether the exchange is there and may be
// written to. Whether it has a queue for the routing key only an event shows. The same
// goes for whether a queue that holds messages is full, because AMQP does not reveal limits.
func (b *Broker) CheckDestination(ctx context.Context, destination string) ([]relay.Finding, error) {
	exchange, key := split(destination)
	if err := checkAddress(exchange, key); err != nil {
		return []relay.Finding{{Problem: err.Error(), Hint: "correct the route's destination"}}, nil
	}
	l, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer l.wire.cutAfter(ctx)()
	ctx, stop := l.blocked.bind(ctx)
	defer stop()
	err = dial.Within(ctx, func() error {
		return l.ask(func(ch *amqp.Channel) error {
			return errors.Join(ch.Tx(), ch.PublishWithContext(ctx, exchange, key, false, false, amqp.Publishing{}), ch.TxRollback())
		})
	})
	refused, isRefusal := errors.AsType[*amqp.Error](err)
	switch {
	case err == nil && exchange != "":
		return nil, errors.ErrUnsupported
	case err == nil:
		found, messages, err := l.judge(ctx, key)
		if len(found) == 0 && messages > 0 && err == nil {
			return nil, errors.ErrUnsupported
		}
		return found, err
	case !isRefusal || !soft(refused):
		return nil, relay.Unavailable(fmt.Errorf("ask rabbitmq for exchange %q: %w", exchange, err))
	}
	what, hint := refusal(exchange, refused)
	if what == "" {
		what = "the server refuses: " + refused.Reason
	}
	return []relay.Finding{{Problem: what, Hint: hint}}, nil
}

// judge says what is wrong with a queue, and how many messages wait in it.
func (l *link) judge(ctx context.Context, name string) (found []relay.Finding, messages int64, _ error) {
	var length atomic.Int64 // the round trip may outlast ctx
	err := dial.Within(ctx, func() error { return l.examine(name, &length) })
	add := func(format, hint string) {
		found = append(found, relay.Finding{Problem: fmt.Sprintf(format, name), Hint: hint})
	}
	refused, isRefusal := errors.AsType[*amqp.Error](err)
	switch {
	case err == nil:
	case !isRefusal || !soft(refused):
		return nil, 0, relay.Unavailable(fmt.Errorf("ask rabbitmq for queue %q: %w", name, err))
	case refused.Code == amqp.NotFound && reserved(name):
		add("there is no queue %q", reservedHint)
	case refused.Code == amqp.NotFound && l.broker.cfg.CreateQueue: // it is made for the next event
	case refused.Code == amqp.NotFound:
		add("there is no queue %q", "declare it, durable")
	case isTransient(err) && !l.broker.cfg.AcceptDrops:
		found = append(found, notDurable(name))
	}
	return found, length.Load(), nil
}

// isTransient reports whether an error of examine says that the queue is not durable.
func isTransient(err error) bool {
	refused, ok := errors.AsType[*amqp.Error](err)
	return ok && refused.Code == amqp.PreconditionFailed && strings.Contains(refused.Reason, "'durable'")
}

func notDurable(queue string) relay.Finding {
	return relay.Finding{
		Problem: fmt.Sprintf("queue %q is not durable: a restart of the server loses accepted events", queue),
		Hint:    "delete it and declare it as durable, best as a quorum queue",
	}
}

// queueOf returns the queue that an event's destination names, or "" for an exchange.
func queueOf(e *relay.Event) string {
	if exchange, key := split(e.Destination); exchange == "" && checkAddress(exchange, key) == nil {
		return key
	}
	return ""
}

func (b *Broker) checkDurable(ctx context.Context, e *relay.Event) (rule dropguard.Rule, err error) {
	name, l := queueOf(e), b.link.Load()
	if name == "" || l == nil {
		return rule, err
	}
	err = dial.Within(ctx, func() error { return l.examine(name, new(atomic.Int64)) })
	if isTransient(err) {
		rule = dropguard.All(notDurable(name))
	}
	if refused, ok := errors.AsType[*amqp.Error](err); ok && soft(refused) {
		err = nil
	}
	return rule, err
}

// examine returns the server's objection to a durable queue of this name. The
// protocol has no question for that, so the queue is declared again, with an
// argument that no queue can have: it is compared with the one that is there, and
// never made.
func (l *link) examine(name string, length *atomic.Int64) error {
	err := l.ask(func(ch *amqp.Channel) error {
		queue, err := ch.QueueDeclarePassive(name, true, false, false, false, nil)
		length.Store(int64(queue.Messages))
		return err
	})
	if err != nil {
		return err
	}
	return l.ask(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, amqp.Table{amqp.QueueMaxLenArg: int64(-1)})
		return err
	})
}
