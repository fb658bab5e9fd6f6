package amqp10

import (
	"context"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/internal/protocol/amqp10conn"
)

// When a connection breaks, Artemis puts its messages back while it may still be about to send
// one of them. If another consumer has credit then, two threads write to that consumer's link.
// A message can jump ahead, stay unsent, or be merged with the next. Neither message groups nor
// an exclusive queue prevent that, and the client cannot tell all such messages from good ones.
// So a queue must admit one consumer at a time, and the next must wait before it gives credit.
const (
	// handoverPause is the time between attaching a link and giving it credit. The server
	// normally finishes with a broken connection within a few milliseconds.
	handoverPause = 250 * time.Millisecond
	// standbyInterval is how often a client asks for a queue that has its consumer.
	standbyInterval = time.Second
)

// attachToArtemis is attach for Artemis. It stands by for as long as the queue admits no further consumer.
func (s *subscription) attachToArtemis(ctx context.Context) (*amqp.Session, *amqp.Receiver, error) {
	session, receiver, err := s.attach()
	if amqp10conn.AtConsumerLimit(err) {
		s.log.Info("standing by: the queue has as many consumers as it admits", "queue", s.cfg.Queue)
		for amqp10conn.AtConsumerLimit(err) {
			signal(s.accepted)
			if err := pause(ctx, standbyInterval); err != nil {
				return nil, nil, err
			}
			session, receiver, err = s.attach()
		}
		if err == nil {
			s.log.Info("taking over the queue", "queue", s.cfg.Queue)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	// Reading the queue's settings would need the permission to manage the server. A second link
	// shows as much, and Artemis assigns no message group to a link without credit.
	if s.attachAndDetach() == nil {
		s.log.Warn("the queue admits several consumers, so Artemis can reorder, corrupt or lose events when a connection breaks",
			"queue", s.cfg.Queue, "hint", "set the queue's max-consumers to 1; further processes then stand by")
	}
	return session, receiver, pause(ctx, handoverPause)
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
