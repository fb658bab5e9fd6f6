package pubsub

import (
	"context"
	"errors"
	"fmt"

	"cloud.google.com/go/iam/apiv1/iampb"
	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/api/iterator"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/relay"
)

// Check implements [relay.Checker]. It looks at the topics that events were sent
// to; before the first one it asks only whether Pub/Sub answers.
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	ctx, cancel := b.closed.Bind(ctx, errClosed)
	defer cancel()
	l, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer b.release(l, false)
	names := b.topics.all()
	if len(names) == 0 {
		_, err := l.client.ListTopics(ctx, &pubsubpb.ListTopicsRequest{Project: "projects/" + b.cfg.project(), PageSize: 1}).Next()
		if err != nil && !errors.Is(err, iterator.Done) && status.Code(err) != codes.PermissionDenied { // publishing needs no such right
			return unseen(err)
		}
	}
	var found []relay.Finding
	for _, name := range names {
		finding, err := b.judge(ctx, l, name)
		if err != nil {
			why, err := unseen(err)
			return append(found, why...), err
		}
		found = append(found, finding...)
	}
	return found, nil
}

// CheckDestination implements [relay.DestinationChecker].
func (b *Broker) CheckDestination(ctx context.Context, destination string) ([]relay.Finding, error) {
	name, err := b.topic(destination)
	if err != nil {
		return []relay.Finding{{Problem: err.Error(), Hint: "correct the route's destination"}}, nil
	}
	ctx, cancel := b.closed.Bind(ctx, errClosed)
	defer cancel()
	l, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer b.release(l, false)
	found, err := b.judge(ctx, l, name)
	if err != nil {
		return unseen(err)
	}
	if len(found) == 0 && l.deniesPublishing(ctx, name) {
		found = append(found, relay.Finding{Problem: fmt.Sprintf("the account may not publish to topic %q", name), Hint: "grant it roles/pubsub.publisher on the topic"})
	}
	return found, nil
}

// deniesPublishing reports false if IAM does not answer, because emulators have no IAM.
func (l *link) deniesPublishing(ctx context.Context, topic string) bool {
	granted, err := l.client.TestIamPermissions(ctx, &iampb.TestIamPermissionsRequest{Resource: topic, Permissions: []string{"pubsub.topics.publish"}})
	return err == nil && len(granted.GetPermissions()) == 0
}

// unseen says why there was no look at the topics. An account that may publish alone
// is a finding. The service's text is left out: the hint says what it means.
func unseen(err error) ([]relay.Finding, error) {
	code := status.Code(err)
	wrapped := fmt.Errorf("ask pubsub for its topics: %s", code)
	switch code {
	case codes.PermissionDenied:
		return []relay.Finding{{Problem: "the topics cannot be looked at", Hint: "publishing needs roles/pubsub.publisher, this check roles/pubsub.viewer"}}, nil
	case codes.Unauthenticated:
		return nil, relay.Unavailable(relay.Hint(wrapped, "check the broker's credentials_file, or the credentials of the machine"))
	}
	return nil, relay.Unavailable(relay.Hint(wrapped, "check that the relay reaches Pub/Sub"))
}

// judge says where the accept of a topic is weaker than it looks.
func (b *Broker) judge(ctx context.Context, l *link, name string) ([]relay.Finding, error) {
	drops, err := l.drops(ctx, name)
	switch {
	case status.Code(err) == codes.NotFound:
		return []relay.Finding{{Problem: fmt.Sprintf("there is no topic %q", name), Hint: "create it, or correct the route's destination"}}, nil
	case drops && !b.cfg.AcceptDrops:
		return []relay.Finding{noSubscription(name)}, nil
	}
	return nil, err
}

// drops reports whether a topic has neither retention nor a subscription.
func (l *link) drops(ctx context.Context, name string) (bool, error) {
	topic, err := l.client.GetTopic(ctx, &pubsubpb.GetTopicRequest{Topic: name})
	if err != nil || topic.GetMessageRetentionDuration().AsDuration() > 0 {
		return false, err
	}
	_, err = l.client.ListTopicSubscriptions(ctx, &pubsubpb.ListTopicSubscriptionsRequest{Topic: name, PageSize: 1}).Next()
	if errors.Is(err, iterator.Done) {
		return true, nil
	}
	return false, err
}

func noSubscription(topic string) relay.Finding {
	return relay.Finding{
		Problem: fmt.Sprintf("topic %q has no subscription and keeps no messages: what it accepts is gone", topic),
		Hint:    "create the subscriptions first, or set the topic's message retention",
	}
}

func (b *Broker) checkSubscribed(ctx context.Context, e *relay.Event) (rule dropguard.Rule, err error) {
	name, err := b.topic(e.Destination)
	if err != nil {
		return nil, err
	}
	l, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer b.release(l, false)
	drops, err := l.drops(ctx, name)
	if drops {
		rule = dropguard.All(noSubscription(name))
	}
	if status.Code(err) == codes.PermissionDenied {
		err = nil
	}
	return rule, err
}
