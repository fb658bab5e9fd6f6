package rabbitmq

import (
	"errors"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// A classic queue without a single active consumer is read exclusively. The server keeps no line
// of waiting clients for it, so a client that finds it taken asks until it is free.

// standbyInterval is how often a client asks for a queue that has its consumer.
const standbyInterval = time.Second

var errTaken = errors.New("the queue has another consumer")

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
		var state amqp.Queue
		err := s.ask(func() error {
			return s.aside(func(ch *amqp.Channel) (err error) {
				state, err = ch.QueueDeclarePassive(queue, true, false, false, false, nil)
				return err
			})
		})
		if err != nil || state.Consumers == 0 {
			return err
		}
	}
}
