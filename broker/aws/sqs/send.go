package sqs

import (
	"context"
	"errors"
	"strconv"
	"strings"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/postrider/postrider/broker/aws/internal/batch"
	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/broker/aws/internal/spell"
)

// send sends one batch; see [batch.Sender].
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
		results.Set(sdk.ToString(f.Id), session.Refused(sdk.ToString(f.Code), sdk.ToString(f.Message), f.SenderFault))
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
