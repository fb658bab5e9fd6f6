package kafka_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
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
