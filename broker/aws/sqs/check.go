package sqs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/relay"
)

// Check implements [relay.Checker]. It looks at the queues that events went to;
// before the first one it asks only whether SQS answers.
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	b.mu.Lock()
	urls := slices.Sorted(maps.Values(b.queues))
	b.mu.Unlock()
	return b.session.Check(ctx, urls, b.checkQueue, func(c *sqs.Client) (any, error) {
		return c.ListQueues(ctx, &sqs.ListQueuesInput{MaxResults: sdk.Int32(1)})
	})
}

// CheckDestination implements [relay.DestinationChecker].
func (b *Broker) CheckDestination(ctx context.Context, destination string) ([]relay.Finding, error) {
	l, err := b.session.Link(ctx)
	if err != nil {
		return nil, err
	}
	url, err := b.queueURL(ctx, l, destination)
	if hint := relay.HintOf(err); hint != "" {
		return []relay.Finding{{Problem: err.Error(), Hint: hint}}, nil
	}
	if err != nil {
		return nil, err
	}
	return b.checkQueue(ctx, l, url)
}

// checkQueue asks for a queue's attributes, and sends it an empty batch: who may
// not write is refused for that, anybody else because it is empty.
func (b *Broker) checkQueue(ctx context.Context, l *session.Link[*sqs.Client], url string) ([]relay.Finding, error) {
	name := url[strings.LastIndexByte(url, '/')+1:]
	var found []relay.Finding
	add := func(hint, format string, args ...any) {
		found = append(found, relay.Finding{Problem: fmt.Sprintf("queue %q ", name) + fmt.Sprintf(format, args...), Hint: hint})
	}
	_, err := l.Client.SendMessageBatch(ctx, &sqs.SendMessageBatchInput{QueueUrl: &url, Entries: []types.SendMessageBatchRequestEntry{}})
	if _, empty := errors.AsType[*types.EmptyBatchRequest](err); !empty && err != nil {
		meaning := b.failed(ctx, l, "", 1, err)
		if relay.HintOf(meaning) == "" {
			return nil, fmt.Errorf("write to sqs queue %q: %w", name, meaning)
		}
		add(relay.HintOf(meaning), "cannot be written: %s", meaning)
		return found, nil
	}
	out, err := l.Client.GetQueueAttributes(ctx, &sqs.GetQueueAttributesInput{QueueUrl: &url, AttributeNames: []types.QueueAttributeName{types.QueueAttributeNameAll}})
	if session.Denied(err) { // publishing needs no such right
		add("allow the relay's role sqs:GetQueueAttributes", "cannot be looked at")
		return found, nil
	}
	if err != nil {
		return nil, fmt.Errorf("ask for the attributes of sqs queue %q: %w", name, b.failed(ctx, l, "", 1, err))
	}
	if !strings.HasSuffix(name, fifo) {
		add(`use a FIFO queue, and the option fifo or a destination that ends in ".fifo"`, "is a standard queue: it keeps no order and de-duplicates nothing")
	}
	if size, err := strconv.Atoi(out.Attributes["MaximumMessageSize"]); err == nil && size < b.cfg.MaxBytes {
		add("raise MaximumMessageSize of the queue, or set max_bytes to it", "takes messages of up to %d bytes, and max_bytes is %d", size, b.cfg.MaxBytes)
	}
	if s, err := strconv.Atoi(out.Attributes["MessageRetentionPeriod"]); err == nil && s < 24*60*60 {
		add("raise MessageRetentionPeriod; 14 days are possible", "drops what is not read within %s", time.Duration(s)*time.Second)
	}
	return found, nil
}
