package sns

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sns"
	"github.com/aws/aws-sdk-go-v2/service/sns/types"

	"github.com/postrider/postrider/broker/aws/internal/session"
	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/relay"
)

// Check implements [relay.Checker]. It looks at the topics that events went to;
// before the first one it asks only whether SNS answers.
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	return b.session.Check(ctx, b.session.Used(), b.checkTopic, func(c *sns.Client) (any, error) {
		return c.ListTopics(ctx, &sns.ListTopicsInput{})
	})
}

// CheckDestination implements [relay.DestinationChecker].
func (b *Broker) CheckDestination(ctx context.Context, destination string) ([]relay.Finding, error) {
	l, err := b.session.Link(ctx)
	if err != nil {
		return nil, err
	}
	arn, err := b.topicARN(l, destination)
	if err != nil { // no topic can have the name, or the account is missing
		return []relay.Finding{{Problem: err.Error(), Hint: relay.HintOf(err)}}, nil
	}
	return b.checkTopic(ctx, l, arn)
}

// checkTopic asks for a topic's attributes, and sends it an empty batch: who may not
// publish is refused for that, anybody else because it is empty.
func (b *Broker) checkTopic(ctx context.Context, l *session.Link[*sns.Client], arn string) ([]relay.Finding, error) {
	name := arn[strings.LastIndexByte(arn, ':')+1:]
	var found []relay.Finding
	add := func(hint, format string, args ...any) {
		found = append(found, relay.Finding{Problem: fmt.Sprintf("topic %q ", name) + fmt.Sprintf(format, args...), Hint: hint})
	}
	_, err := l.Client.PublishBatch(ctx, &sns.PublishBatchInput{TopicArn: &arn, PublishBatchRequestEntries: []types.PublishBatchRequestEntry{}})
	if _, empty := errors.AsType[*types.EmptyBatchRequestException](err); !empty && err != nil {
		meaning := b.session.Failed(ctx, l, 1, err)
		if relay.HintOf(meaning) == "" {
			return nil, fmt.Errorf("publish to sns topic %q: %w", name, meaning)
		}
		add(relay.HintOf(meaning), "cannot be published to: %s", meaning)
		return found, nil
	}
	out, err := l.Client.GetTopicAttributes(ctx, &sns.GetTopicAttributesInput{TopicArn: &arn})
	if session.Denied(err) { // publishing needs no such right
		add("allow the relay's role sns:GetTopicAttributes", "cannot be looked at")
		return found, nil
	}
	if err != nil {
		return nil, fmt.Errorf("ask for the attributes of sns topic %q: %w", name, b.session.Failed(ctx, l, 1, err))
	}
	if !strings.HasSuffix(name, fifo) {
		add(`use a FIFO topic, and the option fifo or a destination that ends in ".fifo"`, "is a standard topic: it keeps no order and de-duplicates nothing")
	}
	size, err := strconv.Atoi(out.Attributes["MaximumMessageSize"])
	if err != nil { // SNS returns the attribute only if it was set
		size = defaultTopicBytes
	}
	if size < b.expectedBytes {
		add("raise MaximumMessageSize of the topic, or set max_bytes to it", "takes messages of up to %d bytes, and the relay expects %d", size, b.expectedBytes)
	}
	if b.cfg.AcceptDrops {
		return found, nil
	}
	if drops, _ := dropsEvents(ctx, l.Client, arn, out.Attributes); drops {
		found = append(found, noSubscriber(arn))
	}
	return found, nil
}

// dropsEvents reports whether a topic has neither a subscriber nor an archive. The count in the
// attributes lags, and stays 0 in some emulators, so the list of subscriptions has the last word.
func dropsEvents(ctx context.Context, c *sns.Client, arn string, attributes map[string]string) (bool, error) {
	if attributes["SubscriptionsConfirmed"] != "0" || strings.Contains(attributes["ArchivePolicy"], "MessageRetentionPeriod") {
		return false, nil
	}
	out, err := c.ListSubscriptionsByTopic(ctx, &sns.ListSubscriptionsByTopicInput{TopicArn: &arn})
	if session.Denied(err) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	confirmed := func(s types.Subscription) bool { return strings.HasPrefix(sdk.ToString(s.SubscriptionArn), "arn:") }
	return !slices.ContainsFunc(out.Subscriptions, confirmed), nil
}

func noSubscriber(arn string) relay.Finding {
	return relay.Finding{
		Problem: fmt.Sprintf("topic %q has no subscriber: SNS accepts events and drops them", arn[strings.LastIndexByte(arn, ':')+1:]),
		Hint:    "subscribe its consumers before events are published",
	}
}

func (b *Broker) checkSubscribed(ctx context.Context, e *relay.Event) (rule dropguard.Rule, err error) {
	l, err := b.session.Link(ctx)
	if err != nil {
		return nil, err
	}
	arn, err := b.topicARN(l, e.Destination)
	if err != nil {
		return nil, err
	}
	drops := false
	out, err := l.Client.GetTopicAttributes(ctx, &sns.GetTopicAttributesInput{TopicArn: &arn})
	if err == nil {
		drops, err = dropsEvents(ctx, l.Client, arn, out.Attributes)
	}
	if drops {
		rule = dropguard.All(noSubscriber(arn))
	}
	if session.Denied(err) {
		err = nil
	}
	return rule, err
}
