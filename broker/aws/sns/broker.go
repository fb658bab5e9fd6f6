package sns

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sns/types"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/batch"
	"github.com/postrider/postrider/broker/aws/internal/resource"
	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/broker/aws/internal/spell"
	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/relay"
)

// Broker publishes to SNS. It implements [relay.Broker] and the optional
// Destinationer, Addresser, TopicAddresser, Checker and DestinationChecker. Safe for
// concurrent use.
type Broker struct {
	shared
	cfg     aws.Config
	session *session.Session[*sns.Client]
	// expectedBytes is the MaximumMessageSize below which Check reports a topic.
	expectedBytes int
}

type shared = session.Broker

var _ session.Adapter = (*Broker)(nil)

// A topic's MaximumMessageSize limits both a message and a batch, and reading it needs a
// permission that publishers may lack. So batches keep to the default, and a larger message
// is sent alone for SNS to accept or refuse.
const (
	defaultTopicBytes = 256 << 10
	maxBytes          = 1 << 20
)

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg aws.Config) (*Broker, error) {
	expected := cmp.Or(cfg.MaxBytes, defaultTopicBytes)
	cfg, err := session.SNS.Configure(cfg, maxBytes)
	if err != nil {
		return nil, err
	}
	b := &Broker{cfg: cfg, expectedBytes: expected}
	b.session = session.New(session.SNS, cfg, newClient)
	guard := dropguard.New(cfg.AcceptDrops, dropguard.ByDestination, b.checkSubscribed)
	b.shared = session.NewBroker(b.session, guard, batch.Config[spell.Message]{
		Entries: spell.MaxEntries, BatchBytes: min(cfg.MaxBytes, defaultTopicBytes), Encode: spell.Encoder(cfg.Attributes), Send: b.send,
	})
	return b, nil
}

func newClient(cfg sdk.Config) *sns.Client { return sns.NewFromConfig(cfg) }

// EscapeTopic implements [relay.TopicAddresser], see [aws.EscapeTopic].
func (b *Broker) EscapeTopic(topic string) string { return aws.EscapeTopic(topic) }

// send sends one batch; see [batch.Config].
func (b *Broker) send(ctx context.Context, destination string, messages []spell.Message) ([]error, error) {
	l, err := b.session.Link(ctx)
	if err != nil {
		return nil, err
	}
	arn, err := b.topicARN(l, destination)
	if err != nil {
		return nil, err
	}
	b.session.Use(arn)
	in := &sns.PublishBatchInput{TopicArn: &arn, PublishBatchRequestEntries: make([]types.PublishBatchRequestEntry, len(messages))}
	for i, m := range messages {
		in.PublishBatchRequestEntries[i] = entry(strconv.Itoa(i), m, strings.HasSuffix(arn, fifo))
	}
	out, err := l.Client.PublishBatch(ctx, in)
	if err != nil {
		return nil, b.session.Failed(ctx, l, len(messages), err)
	}
	results := batch.NewResults(len(messages))
	for _, ok := range out.Successful {
		results.Set(sdk.ToString(ok.Id), nil)
	}
	for _, f := range out.Failed {
		results.Set(sdk.ToString(f.Id), session.SNS.Refused(sdk.ToString(f.Code), sdk.ToString(f.Message), f.SenderFault))
	}
	return results, nil
}

func entry(id string, m spell.Message, inOrder bool) types.PublishBatchRequestEntry {
	e := types.PublishBatchRequestEntry{Id: &id, Message: &m.Body}
	if len(m.Attributes) > 0 {
		e.MessageAttributes = make(map[string]types.MessageAttributeValue, len(m.Attributes))
	}
	for _, a := range m.Attributes {
		e.MessageAttributes[a.Name] = types.MessageAttributeValue{DataType: sdk.String(spell.TypeString), StringValue: &a.Value}
	}
	if inOrder { // a standard topic refuses them
		e.MessageGroupId, e.MessageDeduplicationId = &m.Group, &m.Dedup
	}
	return e
}

// fifo ends the names of all FIFO topics, and of no other.
const fifo = ".fifo"

// topicARN makes a topic's ARN of a destination, which is one already or a topic's
// name. SNS has no question for it that a publisher may usually ask.
func (b *Broker) topicARN(l *session.Link[*sns.Client], destination string) (string, error) {
	arn := destination
	if b.cfg.FIFO && !strings.HasSuffix(arn, fifo) {
		arn += fifo
	}
	name := arn[strings.LastIndexByte(arn, ':')+1:]
	if err := spell.CheckName("topic", name, 256); err != nil {
		return "", err
	}
	if !strings.HasPrefix(arn, "arn:") {
		if b.cfg.Account == "" {
			return "", relay.Unavailable(relay.Hint(errors.New("a topic's name without an account"),
				"name the account in the broker's url, sns://REGION/ACCOUNT, or the topic's ARN as the route's destination"))
		}
		arn = resource.ARN("sns", l.Region, b.cfg.Account, name)
	}
	return arn, nil
}
