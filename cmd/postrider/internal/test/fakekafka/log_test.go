package fakekafka

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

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

type clientCounter struct{ atomic.Int64 }

func (c *clientCounter) OnNewClient(*kgo.Client) { c.Add(1) }

// The hook of franz-go's package kprom panics if a second client registers its metrics.
func TestLog_LeavesTheHooksToTheMember(t *testing.T) {
	t.Parallel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"), kfake.EnableSASL(), kfake.Superuser("PLAIN", "user", "secret"))
	testutil.Must(t, err)
	defer cluster.Close()
	seeds, login := kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.SASL(plain.Auth{User: "user", Pass: "secret"}.AsMechanism())
	producer, err := kgo.NewClient(seeds, login)
	testutil.Must(t, err)
	defer producer.Close()
	testutil.Must(t, producer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr())
	stopped, stop := context.WithCancel(t.Context())
	stop()
	for want, option := range []kgo.Opt{kgo.ConsumerGroup("g"), kgo.ConsumeStartOffset(kgo.NewOffset().AtEnd())} {
		var hooked clientCounter
		client, err := kafka.New(kafka.Config{
			Group: "g", Topics: []string{"orders"}, Start: time.Unix(1, 0),
			Connect: func() ([]kgo.Opt, error) { return []kgo.Opt{seeds, login, option, kgo.WithHooks(&hooked)}, nil },
		})
		testutil.Must(t, err)
		_, _ = client.Receive(stopped, 1) // makes the member
		log := client.Log()
		all, err := log.Partitions(t.Context())
		if log.Close(); err != nil || len(all) != 1 || all[0].Acked != int64(want) || hooked.Load() != 1 {
			t.Errorf("partitions %+v, %v and %d hooked clients, want the position %d and one client", all, err, hooked.Load(), want)
		}
		testutil.Must(t, client.Close(stopped))
	}
}

// fakeTopic returns a cluster with the topic "orders" of one partition, its producer and its consumer.
func fakeTopic(t *testing.T, options ...kgo.Opt) (*kfake.Cluster, *kgo.Client, *kafka.Client) {
	t.Helper()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	testutil.Must(t, err)
	t.Cleanup(cluster.Close)
	seeds := kgo.SeedBrokers(cluster.ListenAddrs()...)
	producer, err := kgo.NewClient(append(options, seeds, kgo.DefaultProduceTopic("orders"), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	testutil.Must(t, err)
	t.Cleanup(producer.Close)
	client, err := kafka.New(kafka.Config{Group: "g", Topics: []string{"orders"}, Connect: func() ([]kgo.Opt, error) {
		return []kgo.Opt{seeds, kgo.MetadataMaxAge(time.Hour), kgo.FetchMaxWait(100 * time.Millisecond)}, nil
	}})
	testutil.Must(t, err)
	t.Cleanup(func() { testutil.Must(t, client.Close(context.WithoutCancel(t.Context()))) })
	return cluster, producer, client
}

func TestLog_WaitsOutAQuota(t *testing.T) {
	t.Parallel()
	cluster, producer, client := fakeTopic(t)
	testutil.Must(t, producer.ProduceSync(t.Context(), &kgo.Record{}).FirstErr())
	log := client.Log()
	defer log.Close()
	all, err := log.Partitions(t.Context())
	testutil.Must(t, err)
	var fetches atomic.Int64
	cluster.ControlKey(kmsg.Fetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		return &kmsg.FetchResponse{Version: req.GetVersion(), ThrottleMillis: 1}, nil, fetches.Add(1) <= 3
	})
	if records, next, err := log.Read(t.Context(), all[0], 0, 1, 10); err != nil || len(records) != 1 || next != 1 {
		t.Errorf("%d records up to %d: %v", len(records), next, err)
	}
}

func TestLog_CountsNoMarkersAndNoAbortedRecords(t *testing.T) {
	t.Parallel()
	_, producer, client := fakeTopic(t, kgo.TransactionalID("orders"))
	log := client.Log()
	defer log.Close()
	for _, c := range []struct {
		records int
		end     kgo.TransactionEndTry
		backlog int64
	}{{1, kgo.TryAbort, 0}, {160, kgo.TryAbort, 0}, {2, kgo.TryCommit, 2}} {
		testutil.Must(t, producer.BeginTransaction())
		for range c.records {
			producer.Produce(t.Context(), &kgo.Record{}, nil)
		}
		testutil.Must(t, producer.Flush(t.Context()))
		testutil.Must(t, producer.EndTransaction(t.Context(), c.end))
		testutil.Eventually(t, "the backlog is that of the committed records", func() bool {
			all, err := log.Partitions(t.Context())
			return err == nil && all[0].Backlog == c.backlog && (all[0].Acked == all[0].End) == (c.backlog == 0)
		})
	}
	testutil.Must(t, producer.BeginTransaction())
	testutil.Must(t, producer.ProduceSync(t.Context(), &kgo.Record{}).FirstErr())
	if all, err := log.Partitions(t.Context()); err != nil || all[0].Backlog != 3 {
		t.Errorf("with an open transaction: %+v, %v", all, err)
	}
}

func TestLog_TellsTheMemberOfAnAddedPartition(t *testing.T) {
	t.Parallel()
	cluster, producer, client := fakeTopic(t)
	testutil.Must(t, producer.ProduceSync(t.Context(), &kgo.Record{}).FirstErr())
	_, err := client.Receive(t.Context(), 1)
	testutil.Must(t, err)
	grow := kmsg.NewPtrCreatePartitionsRequest()
	grow.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: "orders", Count: 2}}
	_, err = grow.RequestWith(t.Context(), producer)
	testutil.Must(t, err)
	later, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	testutil.Must(t, err)
	defer later.Close()
	testutil.Must(t, later.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: 1}).FirstErr())
	log := client.Log()
	defer log.Close()
	_, err = log.Partitions(t.Context())
	testutil.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute) // the member itself would look after an hour
	defer cancel()
	if got, err := client.Receive(ctx, 1); err != nil || got[0].Position != "1/0" {
		t.Errorf("received %+v, %v", got, err)
	}
}
