package mqtt

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/relay"
)

// Broker publishes to an MQTT server. It implements [relay.Broker] and the
// optional Destinationer, Addresser, TopicAddresser and Checker. Safe for
// concurrent use.
//
// It is no Mixer: Publish returns when its last event has an answer, and a topic
// that the server is slow to take would hold up the results of the others.
type Broker struct {
	cfg Config

	mu     sync.Mutex
	dial   *attempt // the last one, with the connection that it made; may be nil
	closed bool

	// suspicious is set while a server ends connections because of some event.
	suspicious atomic.Bool
	// unheard counts accepted events that had no subscriber.
	unheard atomic.Int64
}

var (
	_ relay.Broker         = (*Broker)(nil)
	_ relay.Destinationer  = (*Broker)(nil)
	_ relay.Addresser      = (*Broker)(nil)
	_ relay.TopicAddresser = (*Broker)(nil)
	_ relay.Checker        = (*Broker)(nil)
)

var errClosed = errors.New("mqtt broker: closed")

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Broker{cfg: cfg}, nil
}

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	errs := make([]error, len(events))
	if len(events) == 0 {
		return errs
	}
	l, err := b.connect(ctx)
	if err != nil {
		return keychain.FailAll(errs, err)
	}
	defer l.socket.cutAfter(ctx)()

	chains, heads := keychain.New(events)
	chains.Send(heads, l.workers(events), errs, func(i int32) error { return b.send(ctx, l, &events[i]) })
	return errs
}

// Destination implements [relay.Destinationer]. It is the topic: what a server
// refuses to one user it refuses by topic, and one route makes all names of a
// topic. A lost connection fails each topic by itself.
func (b *Broker) Destination(e relay.Event) string { return e.Topic }

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.mu.Lock()
	d := b.dial
	b.closed, b.dial = true, nil
	b.mu.Unlock()
	if d != nil {
		d.cancel()
	}
	return nil
}

func (b *Broker) isClosed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.closed
}
