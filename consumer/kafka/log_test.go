package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/consumer/kafka"
	"github.com/postrider/postrider/internal/test/testutil"
)

// A first position before the group's start would apply the history that the user has left out.
func TestLog_RespectsTheStartOffsetAmongTheOptions(t *testing.T) {
	t.Parallel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	testutil.Must(t, err)
	defer cluster.Close()
	seeds := kgo.SeedBrokers(cluster.ListenAddrs()...)
	producer, err := kgo.NewClient(seeds)
	testutil.Must(t, err)
	defer producer.Close()
	testutil.Must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	for want, option := range []kgo.Opt{kgo.InstanceID("a"), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd())} {
		client, err := kafka.New(kafka.Config{Group: "g", Topics: []string{"orders"}, Connect: func() ([]kgo.Opt, error) { return []kgo.Opt{seeds, option}, nil }})
		testutil.Must(t, err)
		log := client.Log()
		all, err := log.Partitions(t.Context())
		if log.Close(); err != nil || len(all) != 1 || all[0].Acked != int64(want) {
			t.Errorf("partitions %+v, %v, want the position %d", all, err, want)
		}
	}
}
