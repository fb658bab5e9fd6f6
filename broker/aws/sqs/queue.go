package sqs

import (
	"context"
	"strings"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/broker/aws/internal/spell"
	"github.com/postrider/postrider/relay"
)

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
