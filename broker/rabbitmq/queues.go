package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/internal/dial"
	"github.com/postrider/postrider/internal/protocol/amqpqueue"
	"github.com/postrider/postrider/relay"
)

const (
	// maxCreated bounds the queues that are made: a template that begins with the
	// key would make one per key.
	maxCreated = 64
	// maxKnown bounds the names that are remembered.
	maxKnown = 10_000
)

// queues knows which queues there are, where the broker makes them.
type queues struct {
	mu   sync.Mutex
	have map[string]bool
	made int
}

// ensure makes the queues that events are addressed to by name and that are not
// there. It returns the error of each that could not be made.
func (q *queues) ensure(ctx context.Context, b *Broker, l *link, events []relay.Event) map[string]error {
	var failed map[string]error
	for _, name := range q.unknown(events) {
		err := dial.Within(ctx, func() error { return q.declare(l, name, b.cfg.QueueType) })
		if err == nil {
			q.know(name)
			continue
		}
		if failed == nil {
			failed = make(map[string]error)
		}
		failed[name] = relay.Unavailable(relay.Hint(fmt.Errorf("create rabbitmq queue %q: %w", name, err),
			"declare the queue yourself, or give the broker's user the permission to configure it"))
	}
	return failed
}

func (q *queues) unknown(events []relay.Event) (names []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	asked := make(map[string]bool)
	last := ""
	for i := range events {
		name := events[i].Destination
		if name == last {
			continue
		}
		last = name
		if !strings.Contains(name, "/") && !reserved(name) && !q.have[name] && !asked[name] && checkAddress("", name) == nil {
			asked[name] = true
			names = append(names, name)
		}
	}
	return names
}

func (q *queues) know(name string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.have == nil || len(q.have) >= maxKnown {
		q.have = make(map[string]bool)
	}
	q.have[name] = true
}

// forget notes that a queue was not there: it was removed, and the next call makes
// it again.
func (q *queues) forget(name string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.have, name)
}

// declare asks first: to declare a queue that exists with other arguments is an
// error, and one that exists is never altered. Each question has a channel of its
// own, since the server closes it for a no.
func (q *queues) declare(l *link, name, kind string) error {
	err := l.ask(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclarePassive(name, true, false, false, false, nil)
		return err
	})
	refused, isRefusal := errors.AsType[*amqp.Error](err)
	if !isRefusal || refused.Code != amqp.NotFound {
		return err
	}
	if !q.count(1) {
		return fmt.Errorf("more than %d queues", maxCreated)
	}
	err = l.ask(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, amqpqueue.Arguments(l.conn.Properties, kind))
		return err
	})
	if err != nil {
		q.count(-1)
	}
	return err
}

// count adds to the number of queues made, if there may be more.
func (q *queues) count(n int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.made+n > maxCreated {
		return false
	}
	q.made += n
	return true
}

// ask does something on a channel that is used for nothing else. A server refuses by
// closing the channel, which a call may meet before it has read why.
func (l *link) ask(question func(*amqp.Channel) error) error {
	return l.trip(func() error {
		ch, err := l.conn.Channel()
		if err != nil {
			return err
		}
		refused := ch.NotifyClose(make(chan *amqp.Error, 1))
		err = question(ch)
		if isClosed(err) {
			if why := <-refused; why != nil {
				return why
			}
		}
		if err != nil {
			return err
		}
		return ch.Close()
	})
}
