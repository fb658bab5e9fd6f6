package rabbitmq

import (
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// A queue without a single active consumer is read exclusively, or under a lock. The server keeps no line
// of waiting clients for it, so a client that finds it taken asks until it is free.

// standbyInterval is how often a client asks for a queue that has its consumer.
// A standby therefore takes over about that long after the other consumer has gone.
const standbyInterval = time.Second

var (
	errTaken  = errors.New("the queue has another consumer")
	errNoLock = errors.New("it has no single active consumer, and the user may not create the lock that keeps other processes out")
)

// standby connects a client with its subscription while that waits for the queue.
type standby struct {
	// waits has a token if the server has said that the queue is taken.
	waits chan struct{}
	// closing is closed when the client is.
	closing chan struct{}
}

// beginInTurn begins to receive, and stands by for as long as the queue is taken. It checks the
// queue before each attempt, because an operator may have replaced it.
func (s *subscription) beginInTurn(cfg Config, queue *presence, standby standby) error {
	for {
		if err := s.ask(func() error { return s.begin(cfg, queue) }); !errors.Is(err, errTaken) {
			return err
		}
		if err := s.awaitVacancy(cfg.Queue, standby); err != nil {
			return err
		}
	}
}

// lockSuffix follows a queue's name in that of its lock, so that permissions for a prefix cover both.
const lockSuffix = ".postrider-lock"

// lock keeps other clients from a quorum queue, which ignores an exclusive subscription. The lock is an
// empty, exclusive queue, which belongs to this connection and ends with it. The former owner's messages
// are back in their places only when the queue has removed that consumer, so the lock alone is not enough.
func (s *subscription) lock(queue string) error {
	return s.aside(func(ch *amqp.Channel) error {
		_, err := ch.QueueDeclare(queue+lockSuffix, false, false, true, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeClassic})
		switch {
		case code(err) == amqp.ResourceLocked:
			return errTaken
		case code(err) == amqp.AccessRefused:
			return errclass.Hint(errNoLock,
				fmt.Sprintf("give the user configure permission on %q, or set Shared (shared=true) if order does not matter", queue+lockSuffix))
		case err != nil:
			return fmt.Errorf("lock: %w", err)
		}
		state, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		if err == nil && state.Consumers > 0 {
			return errors.Join(errTaken, ch.Close())
		}
		return err
	})
}

// awaitVacancy counts the consumers, because the server logs each subscription that it refuses.
func (s *subscription) awaitVacancy(queue string, standby standby) error {
	for {
		select {
		case standby.waits <- struct{}{}:
		default:
		}
		select {
		case <-standby.closing:
			return errClosed
		case <-time.After(standbyInterval):
		}
		if err := s.ask(func() error { return s.requireVacant(queue) }); !errors.Is(err, errTaken) {
			return err
		}
	}
}
