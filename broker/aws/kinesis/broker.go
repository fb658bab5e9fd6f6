package kinesis

import (
	"cmp"
	"context"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/arn"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/batch"
	"github.com/postrider/postrider/broker/aws/internal/resource"
	"github.com/postrider/postrider/broker/aws/internal/session"
)

// Broker publishes to Kinesis. It implements [relay.Broker] and the optional
// Destinationer, Addresser, TopicAddresser, Checker and DestinationChecker. Safe for
// concurrent use.
type Broker struct {
	shared
	cfg     aws.Config
	session *session.Session[*kinesis.Client]
	// expectedBytes is the record limit below which Check reports a stream.
	expectedBytes int
}

type shared = session.Broker

var _ session.Adapter = (*Broker)(nil)

// Each stream has its own record limit, and Kinesis refuses a whole request for one record
// above it. So batches keep to the limit that every stream allows, and a larger record is sent
// alone for Kinesis to accept or refuse.
const (
	defaultRecordBytes = 1 << 20
	maxBytes           = 10 << 20
	maxEntries         = 500
)

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg aws.Config) (*Broker, error) {
	expected := cmp.Or(cfg.MaxBytes, defaultRecordBytes)
	cfg, err := session.Kinesis.Configure(cfg, maxBytes)
	if err != nil {
		return nil, err
	}
	b := &Broker{cfg: cfg, expectedBytes: expected}
	b.session = session.New(session.Kinesis, cfg, newClient)
	b.shared = session.NewBroker(b.session, nil, batch.Config[types.PutRecordsRequestEntry]{
		Entries: maxEntries, BatchBytes: min(cfg.MaxBytes, defaultRecordBytes), Encode: b.encode, Send: b.send,
	})
	return b, nil
}

func newClient(cfg sdk.Config) *kinesis.Client { return kinesis.NewFromConfig(cfg) }

// EscapeTopic implements [relay.TopicAddresser]. It keeps the topic's dots.
func (b *Broker) EscapeTopic(topic string) string { return resource.EscapeTopic(topic) }

// send sends one batch; see [batch.Config].
func (b *Broker) send(ctx context.Context, destination string, records []types.PutRecordsRequestEntry) ([]error, error) {
	l, stream, err := b.session.Resolve(ctx, resource.Stream, destination)
	if err != nil {
		return nil, err
	}
	in := &kinesis.PutRecordsInput{Records: records}
	in.StreamName, in.StreamARN = nameOrARN(stream)
	out, err := l.Client.PutRecords(ctx, in)
	if err != nil {
		return nil, b.session.Failed(ctx, l, len(records), err)
	}
	return batch.InOrder(len(records), out.Records, func(r types.PutRecordsResultEntry) error {
		return session.Kinesis.Entry(r.SequenceNumber, r.ErrorCode, r.ErrorMessage)
	})
}

// nameOrARN returns the two fields by which a request can address a stream. One is nil.
func nameOrARN(stream string) (streamName, streamARN *string) {
	if arn.IsARN(stream) {
		return nil, &stream
	}
	return &stream, nil
}
