package sns

import (
	"context"
	"sync"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/batch"
	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/relay"
)

// Broker publishes to SNS. It implements [relay.Broker] and the optional
// Destinationer, Addresser, TopicAddresser, Checker and DestinationChecker. Safe for
// concurrent use.
type Broker struct {
	cfg     aws.Config
	session *session.Session[*sns.Client]
	sender  *batch.Sender

	mu   sync.Mutex
	used map[string]bool // topics that events went to, for Check
}

var (
	_ relay.Broker             = (*Broker)(nil)
	_ relay.Destinationer      = (*Broker)(nil)
	_ relay.Addresser          = (*Broker)(nil)
	_ relay.TopicAddresser     = (*Broker)(nil)
	_ relay.Checker            = (*Broker)(nil)
	_ relay.DestinationChecker = (*Broker)(nil)
)

// maxBytes is SNS's own limit of a message and of a batch.
const maxBytes = 256 << 10

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg aws.Config) (*Broker, error) {
	cfg, err := cfg.WithDefaults(maxBytes)
	if err != nil {
		return nil, err
	}
	b := &Broker{cfg: cfg, used: map[string]bool{}}
	b.session = session.New(cfg, newClient)
	b.sender = batch.NewSender("sns", cfg, b.send)
	return b, nil
}

func newClient(cfg sdk.Config) *sns.Client { return sns.NewFromConfig(cfg) }

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	return b.sender.Publish(ctx, events)
}

// Destination implements [relay.Destinationer]. It is the topic.
func (b *Broker) Destination(e relay.Event) string { return e.Destination }

// EscapeToken implements [relay.Addresser], see [aws.EscapeToken].
func (b *Broker) EscapeToken(token string) string { return aws.EscapeToken(token) }

// EscapeTopic implements [relay.TopicAddresser], see [aws.EscapeTopic].
func (b *Broker) EscapeTopic(topic string) string { return aws.EscapeTopic(topic) }

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.sender.Close()
	b.session.Close()
	return nil
}
