package sqs

import (
	"context"
	"sync"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/batch"
	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/relay"
)

// Broker publishes to SQS. It implements [relay.Broker] and the optional
// Destinationer, Addresser, TopicAddresser, Checker and DestinationChecker. Safe for
// concurrent use.
type Broker struct {
	cfg     aws.Config
	session *session.Session[*sqs.Client]
	sender  *batch.Sender

	mu     sync.Mutex
	queues map[string]string // URLs by destination
}

var (
	_ relay.Broker             = (*Broker)(nil)
	_ relay.Destinationer      = (*Broker)(nil)
	_ relay.Addresser          = (*Broker)(nil)
	_ relay.TopicAddresser     = (*Broker)(nil)
	_ relay.Checker            = (*Broker)(nil)
	_ relay.DestinationChecker = (*Broker)(nil)
)

// maxBytes is SQS's own limit of a message and of a batch.
const maxBytes = 1 << 20

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg aws.Config) (*Broker, error) {
	cfg, err := cfg.WithDefaults(maxBytes)
	if err != nil {
		return nil, err
	}
	b := &Broker{cfg: cfg, queues: map[string]string{}}
	b.session = session.New(cfg, newClient)
	b.sender = batch.NewSender("sqs", cfg, b.send)
	return b, nil
}

func newClient(cfg sdk.Config) *sqs.Client {
	return sqs.NewFromConfig(cfg, func(o *sqs.Options) {
		// MD5, which does not exist where FIPS 140 holds. The signature covers the
		// body already.
		o.DisableMessageChecksumValidation = true
	})
}

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	return b.sender.Publish(ctx, events)
}

// Destination implements [relay.Destinationer]. It is the queue.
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
