package plugins

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// scratchPartitions is the number of partitions of the topic.
const scratchPartitions = 6

// scratchKafka makes a topic.
func scratchKafka(ctx context.Context, b config.Broker, options map[string]string, name string) (Scratch, error) {
	cfg, err := kafkaConfig(b, options)
	if err != nil {
		return Scratch{}, err
	}
	opts, err := cfg.ClientOptions()
	if err != nil {
		return Scratch{}, err
	}
	client, err := kgo.NewClient(append(opts, kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	if err != nil {
		return Scratch{}, err
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, scratchPartitions, -1
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) { // left by a bench that was killed
		client.Close()
		return Scratch{}, fmt.Errorf("make the topic %q: %w", name, err)
	}
	read := func(ctx context.Context, each func([]byte)) error { return readKafka(ctx, client, name, each) }
	return Scratch{Raw: bench.KafkaRaw(client), Read: read, Remove: func() {
		clean, cancel := context.WithTimeout(context.WithoutCancel(ctx), CleanupTime)
		defer cancel()
		remove := kmsg.NewPtrDeleteTopicsRequest()
		gone := kmsg.NewDeleteTopicsRequestTopic()
		gone.Topic = new(name)
		remove.TopicNames, remove.Topics = []string{name}, append(remove.Topics, gone)
		remove.RequestWith(clean, client) //nolint:errcheck // left behind at worst; its name says what it is
		client.Close()
	}}, nil
}

// readKafka reads each partition up to where it ends now.
func readKafka(ctx context.Context, client *kgo.Client, name string, each func([]byte)) error {
	ends, err := kafkaEnds(ctx, client, name)
	if err != nil {
		return err
	}
	client.AddConsumeTopics(name)
	for len(ends) > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			each(r.Value)
			if r.Offset+1 >= ends[r.Partition] {
				delete(ends, r.Partition)
			}
		})
	}
	return nil
}

// kafkaEnds returns the next offset of each partition that is not empty.
func kafkaEnds(ctx context.Context, client *kgo.Client, name string) (map[int32]int64, error) {
	topic := kmsg.NewListOffsetsRequestTopic()
	topic.Topic = name
	for i := range int32(scratchPartitions) {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = i, -1 // the latest
		topic.Partitions = append(topic.Partitions, p)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	ends := map[int32]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, err
			}
			if p.Offset > 0 {
				ends[p.Partition] = p.Offset
			}
		}
	}
	return ends, nil
}
