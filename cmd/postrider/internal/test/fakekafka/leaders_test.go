package fakekafka

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/consumer/kafka"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestReceive_LeavesALeaderThatIsCutOff(t *testing.T) {
	t.Parallel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(1, "orders"))
	testutil.Must(t, err)
	defer cluster.Close()
	testutil.Must(t, cluster.MoveTopicPartition("orders", 0, 0))
	topicID := cluster.TopicInfo("orders").TopicID
	fetching, fetched := context.WithCancel(t.Context())
	defer fetched()
	cluster.ControlKey(int16(kmsg.Fetch), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		if cluster.CurrentNode() != 0 {
			return nil, nil, false //nolint:nilnil // kfake then answers itself
		}
		fetched()
		cluster.SleepControl(func() { time.Sleep(100 * time.Millisecond) }) // as a server waits for records
		response := request.ResponseKind().(*kmsg.FetchResponse)
		response.Topics = []kmsg.FetchResponseTopic{{
			Topic: "orders", TopicID: topicID, Partitions: []kmsg.FetchResponseTopicPartition{kmsg.NewFetchResponseTopicPartition()},
		}}
		return response, nil, true
	})
	options := []kgo.Opt{kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.MetadataMaxAge(time.Hour)}
	c, err := kafka.New(kafka.Config{Connect: func() ([]kgo.Opt, error) { return options, nil }, Group: "billing", Topics: []string{"orders"}})
	testutil.Must(t, err)
	defer c.Close(t.Context())
	_, _ = c.Receive(fetching, 1)
	idle, answered := context.WithCancel(t.Context()) // the first quiet second also brings the leaders
	defer answered()
	answers := 0
	_, _ = c.Receive(outage.OnAnswer(idle, func() {
		answers++
		if answers == 2 {
			answered()
		}
	}), 1)

	testutil.Must(t, cluster.MoveTopicPartition("orders", 0, 1))
	producer, err := kgo.NewClient(options...)
	testutil.Must(t, err)
	defer producer.Close()
	testutil.Must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	deliveries, err := c.Receive(ctx, 1)
	testutil.Must(t, err)
	testutil.Must(t, deliveries[0].Receipt.Ack(ctx))
}
