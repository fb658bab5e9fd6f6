package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/relay"
)

// TestURLFile_OtherCluster: what was known of the old cluster's topics does not
// count for the new one. With other numbers of partitions, a key would lie in the
// wrong one for a while and then move.
func TestURLFile_OtherCluster(t *testing.T) {
	t.Parallel()
	start := func(partitions int32) *kfake.Cluster {
		cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(partitions, "orders", "bills"))
		must(t, err)
		t.Cleanup(cluster.Close)
		return cluster
	}
	before, after := start(1), start(50)
	url := func(c *kfake.Cluster) string { return "kafka://" + c.ListenAddrs()[0] }
	file := adaptertest.TempFile(t, url(before))
	b := newBroker(t, kafka.Config{URLFile: file})
	publish := func(topic string) error {
		return b.Publish(t.Context(), []relay.Event{event("e", "k", topic, nil)})[0]
	}
	for _, topic := range []string{"orders", "bills"} {
		must(t, publish(topic))
	}
	before.Close()
	adaptertest.WriteFile(t, file, url(after))
	for range 10 { // the first hears that the old servers are gone
		if publish("orders") == nil {
			break
		}
	}
	must(t, publish("bills"))
	for p := range int32(50) {
		if orders, bills := after.PartitionInfo("orders", p).HighWatermark, after.PartitionInfo("bills", p).HighWatermark; orders != bills {
			t.Errorf("partition %d: %d orders and %d bills of one key", p, orders, bills)
		}
	}
}
