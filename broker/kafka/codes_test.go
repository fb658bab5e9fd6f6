package kafka

import (
	"errors"
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/postrider/postrider/broker/internal/errclass"
)

// TestErrorCodes goes through every error code of the protocol that the client knows.
// Only the verdicts tooLarge and invalid count against an event.
func TestErrorCodes(t *testing.T) {
	t.Parallel()
	verdicts := map[string]verdict{
		"DUPLICATE_SEQUENCE_NUMBER": stored,

		"UNKNOWN_TOPIC_OR_PARTITION": elsewhere,
		"LEADER_NOT_AVAILABLE":       elsewhere,
		"NOT_LEADER_FOR_PARTITION":   elsewhere,
		"BROKER_NOT_AVAILABLE":       elsewhere,
		"REPLICA_NOT_AVAILABLE":      elsewhere,
		"KAFKA_STORAGE_ERROR":        elsewhere,
		"FENCED_LEADER_EPOCH":        elsewhere,
		"UNKNOWN_LEADER_EPOCH":       elsewhere,

		"INVALID_TOPIC_EXCEPTION":        refused,
		"NOT_ENOUGH_REPLICAS":            refused,
		"INVALID_REQUIRED_ACKS":          refused,
		"TOPIC_AUTHORIZATION_FAILED":     refused,
		"CLUSTER_AUTHORIZATION_FAILED":   refused,
		"INVALID_TIMESTAMP":              refused,
		"UNSUPPORTED_VERSION":            refused,
		"UNSUPPORTED_FOR_MESSAGE_FORMAT": refused,
		"UNSUPPORTED_COMPRESSION_TYPE":   refused,
		"THROTTLING_QUOTA_EXCEEDED":      refused,

		"MESSAGE_TOO_LARGE":     tooLarge,
		"RECORD_LIST_TOO_LARGE": tooLarge,
		"INVALID_RECORD":        invalid,
	}
	seen := make(map[string]bool)
	for number := int16(-1); number < math.MaxInt16; number++ {
		code, ok := errors.AsType[*kerr.Error](kerr.ErrorForCode(number))
		if !ok || seen[code.Message] { // a number without a meaning is UNKNOWN_SERVER_ERROR
			continue
		}
		seen[code.Message] = true
		want, listed := verdicts[code.Message]
		if !listed {
			want = unsure
		}
		if got := verdictOn(code); got != want {
			t.Errorf("%s in a produce response: verdict %d, want %d", code.Message, got, want)
		}
		class := errclass.Unavailable
		if code == kerr.InvalidTopicException {
			class = errclass.Permanent
		}
		if got := errclass.Of(topicError(code)); got != class {
			t.Errorf("%s in a metadata response: %s, want %s", code.Message, got, class)
		}
	}
	for name := range verdicts {
		if !seen[name] {
			t.Errorf("%s is not an error code", name)
		}
	}
}
