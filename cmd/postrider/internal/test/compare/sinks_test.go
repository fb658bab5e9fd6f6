//go:build linux

package compare

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// A sink is the stream or topic of one run. It is removed after the run.
type sink interface {
	// url is the broker's.
	url() string
	count() int64
	// read calls each from one goroutine, with a message and the time at which the broker stored it.
	read(from position, each func(body []byte, stored time.Time)) (stop func())
}

// A position is where a reader begins.
type position int

const (
	fromStart position = iota
	onlyNew
)

type stream struct {
	t      *testing.T
	server *testenv.NATSServer
	stream jetstream.Stream
}

func newStream(t *testing.T, server *testenv.NATSServer, name string, atomic bool) sink {
	conn, err := nats.Connect(server.URL())
	testutil.Must(t, err)
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Minute))
	testutil.Must(t, err)
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name}, Duplicates: 2 * time.Minute, AllowAtomicPublish: atomic})
	testutil.Must(t, err)
	t.Cleanup(func() { testutil.Must(t, js.DeleteStream(context.WithoutCancel(t.Context()), name)) })
	return stream{t: t, server: server, stream: s}
}

func (s stream) url() string { return s.server.URL() }

func (s stream) count() int64 {
	info, err := s.stream.Info(s.t.Context())
	testutil.Must(s.t, err)
	return int64(info.State.Msgs)
}

func (s stream) read(from position, each func([]byte, time.Time)) func() {
	config := jetstream.OrderedConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 1}
	if from == onlyNew {
		config.OptStartSeq += uint64(s.count())
	}
	consumer, err := s.stream.OrderedConsumer(s.t.Context(), config)
	testutil.Must(s.t, err)
	reading, err := consumer.Consume(func(m jetstream.Msg) {
		if meta, err := m.Metadata(); err == nil {
			each(m.Data(), meta.Timestamp)
		}
	})
	testutil.Must(s.t, err)
	return reading.Stop
}

const partitions = 6

type topic struct {
	t      *testing.T
	server *testenv.KafkaServer
	client *kgo.Client
	name   string
}

func newTopic(t *testing.T, server *testenv.KafkaServer, name string) sink {
	k := topic{t: t, server: server, name: name}
	k.client = k.connect()
	t.Cleanup(k.client.Close)
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: name, NumPartitions: partitions, ReplicationFactor: 1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "message.timestamp.type", Value: new("LogAppendTime")}},
	}}
	created, err := create.RequestWith(t.Context(), k.client)
	testutil.Must(t, err)
	testutil.Must(t, kerr.ErrorForCode(created.Topics[0].ErrorCode))
	t.Cleanup(func() {
		remove := kmsg.NewPtrDeleteTopicsRequest()
		remove.TopicNames, remove.Topics = []string{name}, []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
		_, err := remove.RequestWith(context.WithoutCancel(t.Context()), k.client)
		testutil.Must(t, err)
	})
	return k
}

func (k topic) connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(k.server.Addr()), kgo.DisableClientMetrics())...)
	testutil.Must(k.t, err)
	return client
}

func (k topic) url() string { return k.server.URL() }

// ends returns the next offset of each partition. A partition without a leader is still empty.
func (k topic) ends() (ends [partitions]int64) {
	latest := kmsg.ListOffsetsRequestTopic{Topic: k.name}
	for i := range int32(partitions) {
		latest.Partitions = append(latest.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: i, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	list := kmsg.NewPtrListOffsetsRequest()
	list.Topics = append(list.Topics, latest)
	listed, err := list.RequestWith(k.t.Context(), k.client)
	testutil.Must(k.t, err)
	for _, answer := range listed.Topics {
		for _, p := range answer.Partitions {
			ends[p.Partition] = max(p.Offset, 0)
		}
	}
	return ends
}

func (k topic) count() (sum int64) {
	for _, end := range k.ends() {
		sum += end
	}
	return sum
}

func (k topic) read(from position, each func([]byte, time.Time)) func() {
	offsets := map[int32]kgo.Offset{}
	for i, end := range k.ends() {
		if from == fromStart {
			end = 0
		}
		offsets[int32(i)] = kgo.NewOffset().At(end)
	}
	client := k.connect(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{k.name: offsets}))
	ctx, cancel := context.WithCancel(k.t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for ctx.Err() == nil {
			client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { each(r.Value, r.Timestamp) })
		}
	}()
	return func() {
		cancel()
		<-done
		client.Close()
	}
}
