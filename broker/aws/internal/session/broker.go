package session

import (
	"context"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/batch"
	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/relay"
)

// Adapter is what the broker of each service implements.
type Adapter interface {
	relay.Broker
	relay.Destinationer
	relay.Addresser
	relay.TopicAddresser
	relay.Checker
	relay.DestinationChecker
}

// Broker has the methods that the brokers of all services share. They embed it, so each of its
// exported methods is public API.
type Broker struct {
	publish func(context.Context, []relay.Event) []error
	close   func()
	guard   *dropguard.Guard
}

// NewBroker returns a broker that sends batches within the limits of the session's settings.
// guard is nil for a service that keeps every event.
func NewBroker[C, M any](s *Session[C], guard *dropguard.Guard, cfg batch.Config[M]) Broker {
	cfg.Name, cfg.MaxBytes, cfg.Requests = s.service.Name, s.cfg.MaxBytes, s.cfg.Requests
	sender := batch.NewSender(cfg)
	return Broker{guard: guard, publish: sender.Publish, close: func() { sender.Close(); s.Close() }}
}

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	return b.guard.Publish(ctx, events, func(events []relay.Event) []error { return b.publish(ctx, events) })
}

// Destination implements [relay.Destinationer]. It is the queue, topic, stream or event bus.
func (b *Broker) Destination(e relay.Event) string { return e.Destination }

// EscapeToken implements [relay.Addresser], see [aws.EscapeToken].
func (b *Broker) EscapeToken(token string) string { return aws.EscapeToken(token) }

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.close()
	return nil
}
