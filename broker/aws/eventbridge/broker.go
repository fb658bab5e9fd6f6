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
	"github.com/postrider/postrider/broker/internal/dropguard"
)

// Broker publishes to EventBridge. It implements [relay.Broker] and the optional
// Destinationer, Addresser, TopicAddresser, Checker and DestinationChecker. Safe for
// concurrent use.
type Broker struct {
	shared
	cfg     aws.Config
	session *session.Session[*eventbridge.Client]

	mu    sync.Mutex
	buses map[string]*bus // that events went to, by name or ARN
}

type link = session.Link[*eventbridge.Client]

type shared = session.Broker

var _ session.Adapter = (*Broker)(nil)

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
	guard := dropguard.New(cfg.AcceptDrops, dropguard.ByDestination, b.checkRules)
	b.shared = session.NewBroker(b.session, guard, batch.Config[types.PutEventsRequestEntry]{
		Entries: maxEntries, BatchBytes: cfg.MaxBytes, Encode: b.encode, Send: b.send,
	})
	return b, nil
}

func newClient(cfg sdk.Config) *eventbridge.Client { return eventbridge.NewFromConfig(cfg) }

// EscapeTopic implements [relay.TopicAddresser]. It keeps the topic's dots.
func (b *Broker) EscapeTopic(topic string) string { return resource.EscapeTopic(topic) }

// send sends one batch; see [batch.Config].
func (b *Broker) send(ctx context.Context, destination string, entries []types.PutEventsRequestEntry) ([]error, error) {
	l, address, err := b.session.Resolve(ctx, resource.Bus, destination)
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
