// Package crosscheck compares the records that the relay would send with those that a connector
// has sent to Kafka, in both directions. It only reads, and joins no consumer group.
package crosscheck

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/relay"
)

// Result is the outcome of a comparison.
type Result struct {
	// Same counts the events whose record is in Kafka. Reordered of them differ in the order of
	// members within an array's objects, which Debezium does not fix either.
	Same, Reordered int
	// Different and Missing are in the order of the events.
	Different []Difference
	Missing   []Difference
	// Window is where [FindExtra] has to look.
	Window Window
}

// Difference is the first part in which the two records of an event differ. For a missing record,
// only Event and Topic are set.
type Difference struct {
	Event, Topic string
	Partition    int32
	Offset       int64
	Part         string
	Ours, Theirs string
}

// clockSkew is how much earlier than its event a record's timestamp may be.
const clockSkew = 5 * time.Minute

// lateMatch is how long an equal record may take once each event has some record with its id.
const lateMatch = 2 * time.Second

// Compare looks for the record of each event, until all are found or the wait is over. cfg must have an Encoder.
func Compare(ctx context.Context, cfg kafka.Config, events []relay.Event, wait time.Duration) (Result, error) {
	broker, err := kafka.New(cfg) // it only computes partitions, and never connects
	if err != nil {
		return Result{}, err
	}
	m, since := newMatcher(broker), time.Now()
	for i := range events {
		record, err := cfg.Encoder.Encode(&events[i])
		if err != nil {
			return Result{}, fmt.Errorf("event %s cannot be encoded: %w", events[i].Identity, err)
		}
		m.expect(events[i].Identity, record)
		for _, t := range []time.Time{events[i].Created, record.Time} {
			if !t.IsZero() && t.Before(since) {
				since = t
			}
		}
	}
	options, err := cfg.ClientOptions()
	if err != nil {
		return Result{}, err
	}
	client, err := kgo.NewClient(append(options,
		kgo.ConsumeTopics(slices.Collect(maps.Keys(m.partitions))...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(200*time.Millisecond),
		kgo.ConsumeResetOffset(kgo.NewOffset().AfterMilli(max(0, since.Add(-clockSkew).UnixMilli()))))...)
	if err != nil {
		return Result{}, err
	}
	defer client.Close()
	if err := read(ctx, client, m, wait); err != nil {
		return Result{}, fmt.Errorf("read from kafka: %w", err)
	}
	return m.result(), nil
}

func read(ctx context.Context, client *kgo.Client, m *matcher, wait time.Duration) error {
	if err := client.Ping(ctx); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var giveUp *time.Timer
	for !m.done() && waiting.Err() == nil {
		fetches := client.PollFetches(waiting)
		if err := fetches.Err(); err != nil && waiting.Err() == nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return err
		}
		for record := range fetches.RecordsAll() {
			if m.partitions[record.Topic] == 0 {
				n, err := countPartitions(ctx, client, record.Topic)
				if err != nil {
					return err
				}
				m.partitions[record.Topic] = n
			}
			m.see(record)
		}
		if m.paired() && giveUp == nil {
			giveUp = time.AfterFunc(lateMatch, cancel)
		}
	}
	return ctx.Err()
}

func countPartitions(ctx context.Context, client *kgo.Client, topic string) (int, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return 0, err
	}
	if len(response.Topics) != 1 || len(response.Topics[0].Partitions) == 0 {
		return 0, fmt.Errorf("topic %q has no partitions", topic)
	}
	return len(response.Topics[0].Partitions), nil
}
