package amqp10

import (
	"context"
	"errors"
	"time"

	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/broker/internal/percent"
	"github.com/postrider/postrider/broker/internal/shutdown"
	"github.com/postrider/postrider/internal/conn/failover"
	"github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/relay"
)

// Broker publishes over AMQP 1.0. It implements [relay.Broker] and the optional Destinationer,
// Addresser, TopicAddresser, Checker and DestinationChecker. Safe for concurrent use.
type Broker struct {
	told

	cfg    Config
	closed shutdown.Signal
	dialer dialer
	outage failover.Outage
	guard  *dropguard.Guard
}

type told = place.Told

var (
	_ relay.Broker             = (*Broker)(nil)
	_ relay.Destinationer      = (*Broker)(nil)
	_ relay.Addresser          = (*Broker)(nil)
	_ relay.TopicAddresser     = (*Broker)(nil)
	_ relay.Checker            = (*Broker)(nil)
	_ relay.DestinationChecker = (*Broker)(nil)
)

var errClosed = errors.New("amqp10 broker: closed")

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	b := &Broker{told: place.Tell("amqp10", cfg.URL), cfg: cfg, closed: shutdown.New()}
	b.dialer.settings, b.dialer.closed = cfg.settings(), &b.closed
	b.guard = dropguard.New(cfg.AcceptDrops, dropguard.ByDestination, b.checkDurable)
	return b, nil
}

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	errs := make([]error, len(events))
	if len(events) == 0 {
		return errs
	}
	b.dialer.enter()
	defer b.dialer.leave()
	conn, err := b.dialer.connect(ctx)
	if err != nil {
		return keychain.FailAll(errs, err)
	}
	return b.guard.Publish(ctx, events, func(events []relay.Event) []error {
		errs, began := errs[:len(events)], time.Now()
		newCall(conn, events, errs, b.cfg.MaxPending).run(ctx)
		if conn.HasOtherHosts() && b.outage.Record(ctx, b.Destination(events[0]), began, errs...) {
			b.dialer.replace(conn)
		}
		return keychain.Postpone(errs)
	})
}

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.closed.Raise()
	b.dialer.close()
	return nil
}

// Destination implements [relay.Destinationer]. Each address has its own link and credit.
func (b *Broker) Destination(e relay.Event) string { return e.Destination }

// EscapeToken implements [relay.Addresser]. It percent-encodes all but letters, digits, "-" and
// "_", because the servers give a meaning to many other characters. The empty token becomes a
// single "%".
func (b *Broker) EscapeToken(token string) string {
	return percent.Escape(token, func(_ int, char string) bool {
		c := char[0]
		return !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '_')
	})
}

// UnescapeToken undoes EscapeToken, for consumers.
func UnescapeToken(token string) string { return percent.Unescape(token) }

// EscapeTopic implements [relay.TopicAddresser]. A topic keeps its dots.
func (b *Broker) EscapeTopic(topic string) string {
	return percent.EscapeParts(topic, ".", b.EscapeToken)
}
