package eventbridge

import (
	"cmp"
	"context"
	"errors"
	"sync"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/eventbridge"
	"github.com/aws/aws-sdk-go-v2/service/eventbridge/types"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/batch"
	"github.com/postrider/postrider/broker/aws/internal/resource"
	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/relay"
)

// Broker publishes to EventBridge. It implements [relay.Broker] and the optional
// Destinationer, Addresser, TopicAddresser, Checker and DestinationChecker. Safe for
// concurrent use.
type Broker struct {
	cfg     aws.Config
	session *session.Session[*eventbridge.Client]
	sender  *batch.Sender[types.PutEventsRequestEntry]

	mu    sync.Mutex
	buses map[string]*bus // that events went to, by name or ARN
}

type link = session.Link[*eventbridge.Client]

var (
	_ relay.Broker             = (*Broker)(nil)
	_ relay.Destinationer      = (*Broker)(nil)
	_ relay.Addresser          = (*Broker)(nil)
	_ relay.TopicAddresser     = (*Broker)(nil)
	_ relay.Checker            = (*Broker)(nil)
	_ relay.DestinationChecker = (*Broker)(nil)
)

// EventBridge's limits of a request.
const (
	maxBytes   = 1 << 20
	maxEntries = 10
)

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg aws.Config) (*Broker, error) {
	cfg.Source = cmp.Or(cfg.Source, "postrider")
	cfg, err := session.EventBridge.Configure(cfg, maxBytes)
	if err = errors.Join(err, checkSource(cfg.Source)); err != nil {
		return nil, err
	}
	b := &Broker{cfg: cfg, buses: map[string]*bus{}}
	b.session = session.New(session.EventBridge, cfg, newClient)
	b.sender = batch.NewSender(batch.Config[types.PutEventsRequestEntry]{
		Name: "eventbridge", MaxBytes: cfg.MaxBytes, Entries: maxEntries, BatchBytes: cfg.MaxBytes, Requests: cfg.Requests,
		Encode: b.encode, Send: b.send,
	})
	return b, nil
}

func newClient(cfg sdk.Config) *eventbridge.Client { return eventbridge.NewFromConfig(cfg) }

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	return b.sender.Publish(ctx, events)
}

// Destination implements [relay.Destinationer]. It is the event bus.
func (b *Broker) Destination(e relay.Event) string { return e.Destination }

// EscapeToken implements [relay.Addresser], see [aws.EscapeToken].
func (b *Broker) EscapeToken(token string) string { return aws.EscapeToken(token) }

// EscapeTopic implements [relay.TopicAddresser]. It keeps the topic's dots.
func (b *Broker) EscapeTopic(topic string) string { return resource.EscapeTopic(topic) }

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.sender.Close()
	b.session.Close()
	return nil
}

// send sends one batch; see [batch.Config].
func (b *Broker) send(ctx context.Context, destination string, entries []types.PutEventsRequestEntry) ([]error, error) {
	l, err := b.session.Link(ctx)
	if err != nil {
		return nil, err
	}
	address, err := resource.Bus.Resolve(destination, l.Region, b.cfg.Account)
	if err != nil {
		return nil, err
	}
	if err := b.requireBus(ctx, l, address); err != nil {
		return nil, err
	}
	for i := range entries {
		entries[i].EventBusName = &address
	}
	out, err := l.Client.PutEvents(ctx, &eventbridge.PutEventsInput{Entries: entries})
	if err != nil {
		return nil, b.session.Failed(ctx, l, len(entries), err)
	}
	return batch.InOrder(len(entries), out.Entries, func(r types.PutEventsResultEntry) error {
		return session.EventBridge.Entry(r.EventId, r.ErrorCode, r.ErrorMessage)
	})
}
