package crosscheck

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

type prefixEncoder struct{}

func (prefixEncoder) Topic(topic string) string { return "event." + topic }

func (p prefixEncoder) Encode(e *relay.Event) (kafka.Record, error) {
	return kafka.Record{Topic: p.Topic(e.Topic), Headers: []kafka.Header{{Name: "id", Value: []byte(e.Identity)}}}, nil
}

func TestFindExtra_FindsTheRecordsThatFollowTheStartOfCapture(t *testing.T) {
	for connector, want := range map[string]string{"": "[missed beside] [elsewhere]", "shop": "[missed beside elsewhere] []"} {
		cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "event.a", "event.b", "other"))
		testutil.Must(t, err)
		defer cluster.Close()
		client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		testutil.Must(t, err)
		defer client.Close()
		at := time.Now()
		send := func(topic string, partition int32, id, by string) {
			at = at.Add(time.Millisecond)
			r := &kgo.Record{Topic: topic, Partition: partition, Timestamp: at, Headers: []kgo.RecordHeader{{Key: "id", Value: []byte(id)}}}
			if by != "" {
				r.Headers = append(r.Headers, kgo.RecordHeader{Key: connectorHeader, Value: []byte(by)})
			}
			testutil.Must(t, client.ProduceSync(t.Context(), r).FirstErr())
		}
		send("event.a", 0, "before capture", connector)
		send("event.a", 1, "before capture too", connector)
		send("event.a", 0, "sampled", connector)
		send("event.a", 0, "missed", connector)
		send("event.a", 0, "newer than the sample", connector)
		send("event.a", 1, "beside", connector)
		send("event.b", 0, "elsewhere", connector)
		send("other", 0, "not the router's", connector)
		if connector != "" {
			send("event.a", 0, "another connector's", "billing")
		}

		cfg := kafka.Config{URL: "kafka://" + cluster.ListenAddrs()[0], Encoder: prefixEncoder{}}
		result, err := Compare(t.Context(), cfg, []relay.Event{{Identity: "sampled", Topic: "a"}}, time.Minute)
		testutil.Must(t, err)
		extra, err := FindExtra(t.Context(), cfg, result.Window, time.Minute)
		testutil.Must(t, err)
		extra.Explain(&relay.Event{Identity: "sampled", Topic: "a"})
		extra.Explain(&relay.Event{Identity: "newer than the sample", Topic: "a"})
		ids := func(records []Record) (all []string) {
			for _, r := range records {
				all = append(all, r.ID)
			}
			return all
		}
		if own, foreign := extra.Records(); fmt.Sprint(ids(own), ids(foreign)) != want {
			t.Errorf("connector %q: got %v and %v, want %s", connector, own, foreign, want)
		}
	}
}

func TestIdleWindow_LeavesOutTheStartOfCaptureAndThePast(t *testing.T) {
	now := time.Now()
	for begun, want := range map[time.Time]time.Time{now: now.Add(time.Minute), {}: now.Add(-clockSkew)} {
		if got := IdleWindow(begun, now).since; !got.Equal(want) {
			t.Errorf("capture since %v: got %v, want %v", begun, got, want)
		}
	}
}
