package pubsub

import (
	"errors"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
)

// deletedTopic is the topic of a subscription that has outlived its own.
const deletedTopic = "_deleted-topic_"

var errTopicDeleted = errors.New("its topic was deleted, and a new topic of that name does not feed it (hint: create a new subscription)")

// checkSettings says why a subscription would lose or reorder events, or returns nil.
func checkSettings(s *pubsubpb.Subscription) error {
	switch {
	case s.GetDetached():
		return errors.New("it is detached from its topic and receives nothing (hint: create a new subscription)")
	case s.GetPushConfig().GetPushEndpoint() != "", s.GetBigqueryConfig().GetTable() != "", s.GetCloudStorageConfig().GetBucket() != "":
		return errors.New("it pushes or exports its messages elsewhere (hint: create a pull subscription for this consumer)")
	case !s.GetEnableMessageOrdering():
		return errors.New("message ordering is off, so the events of a key would arrive in any order (hint: the setting cannot be changed; create a subscription with --enable-message-ordering)")
	case s.GetDeadLetterPolicy().GetDeadLetterTopic() != "":
		return errors.New("its dead-letter topic would take healthy events after a few restarts (hint: update it with --clear-dead-letter-policy; the consumer keeps its own dead letters)")
	case s.GetEnableExactlyOnceDelivery():
		return errors.New("exactly-once delivery refuses acknowledgements that overtake each other, which would stall each key (hint: update it with --no-enable-exactly-once-delivery; the inbox already applies each event once)")
	}
	return nil
}
