package e2e

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestKafka(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartKafka(t)
	b, err := kafka.New(kafka.Config{URL: server.URL(), CreateTopic: true, Topic: kafka.Topic{Partitions: 6}})
	testutil.Must(t, err)
	far{
		broker:  b,
		restart: func() { server.Kill(); server.Start() },
		consume: func(ctx context.Context, got func(message)) { consumeKafka(ctx, t, server.Addr(), got) },
	}.run(t)
}

// consumeKafka reads all partitions of the topic that the broker makes from their
// beginning.
func consumeKafka(ctx context.Context, t *testing.T, addr string, got func(message)) {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.MetadataMaxAge(time.Second), // the topic is there with the first event
		kgo.DisableClientMetrics())
	if err != nil {
		t.Error(err)
		return
	}
	defer client.Close()
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			got(message{id: kafka.Headers(r)["ce-id"], key: string(r.Key), payload: r.Value})
		})
	}
}
