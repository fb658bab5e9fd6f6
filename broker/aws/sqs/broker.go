package sqs

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/batch"
	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/broker/aws/internal/spell"
	"github.com/postrider/postrider/relay"
)

// Broker publishes to SQS. It implements [relay.Broker] and the optional
// Destinationer, Addresser, TopicAddresser, Checker and DestinationChecker. Safe for
// concurrent use.
type Broker struct {
	shared
	cfg     aws.Config
	session *session.Session[*sqs.Client]

	mu     sync.Mutex
	queues map[string]string // URLs by destination
}

type shared = session.Broker

var _ session.Adapter = (*Broker)(nil)

// maxBytes is SQS's own limit of a message and of a batch.
const maxBytes = 1 << 20

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg aws.Config) (*Broker, error) {
	cfg, err := session.SQS.Configure(cfg, maxBytes)
	if err != nil {
		return nil, err
	}
	b := &Broker{cfg: cfg, queues: map[string]string{}}
	b.session = session.New(session.SQS, cfg, newClient)
	b.shared = session.NewBroker(b.session, nil, batch.Config[spell.Message]{
		Entries: spell.MaxEntries, BatchBytes: cfg.MaxBytes, Encode: spell.Encoder(cfg.Attributes), Send: b.send,
	})
	return b, nil
}

func newClient(cfg sdk.Config) *sqs.Client {
	return sqs.NewFromConfig(cfg, func(o *sqs.Options) {
		// MD5, which does not exist where FIPS 140 holds. The signature covers the
		// body already.
		o.DisableMessageChecksumValidation = true
	})
}

// EscapeTopic implements [relay.TopicAddresser], see [aws.EscapeTopic].
func (b *Broker) EscapeTopic(topic string) string { return aws.EscapeTopic(topic) }

// send sends one batch; see [batch.Config].
func (b *Broker) send(ctx context.Context, destination string, messages []spell.Message) ([]error, error) {
	l, err := b.session.Link(ctx)
	if err != nil {
		return nil, err
	}
	url, err := b.queueURL(ctx, l, destination)
	if err != nil {
		return nil, err
	}
	in := &sqs.SendMessageBatchInput{QueueUrl: &url, Entries: make([]types.SendMessageBatchRequestEntry, len(messages))}
	for i, m := range messages {
		in.Entries[i] = entry(strconv.Itoa(i), m, strings.HasSuffix(url, fifo))
	}
	out, err := l.Client.SendMessageBatch(ctx, in)
	if err != nil {
		return nil, b.failed(ctx, l, destination, len(messages), err)
	}
	results := batch.NewResults(len(messages))
	for _, ok := range out.Successful {
		results.Set(sdk.ToString(ok.Id), nil)
	}
	for _, f := range out.Failed {
		results.Set(sdk.ToString(f.Id), session.SQS.Refused(sdk.ToString(f.Code), sdk.ToString(f.Message), f.SenderFault))
	}
	return results, nil
}

func entry(id string, m spell.Message, inOrder bool) types.SendMessageBatchRequestEntry {
	e := types.SendMessageBatchRequestEntry{Id: &id, MessageBody: &m.Body}
	if len(m.Attributes) > 0 {
		e.MessageAttributes = make(map[string]types.MessageAttributeValue, len(m.Attributes))
	}
	for _, a := range m.Attributes {
		e.MessageAttributes[a.Name] = types.MessageAttributeValue{DataType: sdk.String(spell.TypeString), StringValue: &a.Value}
	}
	if inOrder { // a standard queue refuses them
		e.MessageGroupId, e.MessageDeduplicationId = &m.Group, &m.Dedup
	}
	return e
}

// failed says what the error of a request means, and forgets what it proves wrong.
func (b *Broker) failed(ctx context.Context, l *session.Link[*sqs.Client], destination string, n int, err error) error {
	if _, ok := errors.AsType[*types.QueueDoesNotExist](err); ok {
		b.forgetQueue(destination)
	}
	return b.session.Failed(ctx, l, n, err)
}

// fifo ends the names of all FIFO queues, and of no other.
const fifo = ".fifo"

// queueURL makes a queue's URL of a destination, which is one already or a queue's
// name. SQS is asked once for each name.
func (b *Broker) queueURL(ctx context.Context, l *session.Link[*sqs.Client], destination string) (string, error) {
	name := destination
	if b.cfg.FIFO && !strings.HasSuffix(name, fifo) {
		name += fifo
	}
	if strings.HasPrefix(name, "https://") || strings.HasPrefix(name, "http://") {
		return name, nil
	}
	if err := spell.CheckName("queue", name, 80); err != nil {
		return "", err
	}
	b.mu.Lock()
	url, ok := b.queues[destination]
	b.mu.Unlock()
	if ok {
		return url, nil
	}
	in := &sqs.GetQueueUrlInput{QueueName: &name}
	if b.cfg.Account != "" {
		in.QueueOwnerAWSAccountId = &b.cfg.Account
	}
	out, err := l.Client.GetQueueUrl(ctx, in)
	if err != nil {
		err = b.failed(ctx, l, destination, 1, err)
		if relay.IsPermanent(err) || relay.IsRejected(err) {
			err = relay.Unavailable(err) // no event has a part in this question
		}
		return "", err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.queues[destination] = sdk.ToString(out.QueueUrl)
	return b.queues[destination], nil
}

func (b *Broker) forgetQueue(destination string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.queues, destination)
}
