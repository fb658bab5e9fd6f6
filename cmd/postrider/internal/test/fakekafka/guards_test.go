package fakekafka

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/internal/test/testutil"
)

// A position moves to where a read has ended, so a read must pass no record that it does not return.
func TestLog_AReadPassesOnlyTheRecordsThatItReturns(t *testing.T) {
	t.Parallel()
	_, producer, client := fakeTopic(t)
	testutil.Must(t, producer.ProduceSync(t.Context(), &kgo.Record{}, &kgo.Record{}, &kgo.Record{}).FirstErr())
	log := client.Log()
	defer log.Close()
	all, err := log.Partitions(t.Context())
	testutil.Must(t, err)
	if records, next, err := log.Read(t.Context(), all[0], 0, 3, 1); err != nil || len(records) != 1 || next != 1 {
		t.Errorf("with a limit of 1: %d records up to %d, %v", len(records), next, err)
	}
	if _, next, err := log.Read(t.Context(), all[0], 10, 20, 10); err == nil {
		t.Errorf("a read that the leader refuses has reached %d", next)
	}
	expired, cancel := context.WithDeadline(t.Context(), time.Time{})
	defer cancel()
	if records, next, err := log.Read(expired, all[0], 0, 3, 10); err == nil && int64(len(records)) != next {
		t.Errorf("without an answer: %d records up to %d", len(records), next)
	}
}
