package kafka

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// Log lets a consumer read messages again. Its result is internal to Postrider.
func (c *Client) Log() sourcelog.Log { return &topicLog{client: c, cfg: c.cfg} }

// topicLog reads without joining the group.
type topicLog struct {
	client    *Client
	cfg       Config
	kafka     *kgo.Client
	addresses map[string]address // by the partition's name
	tails     map[string]tail    // by the partition's name
}

type address struct {
	topicID    [16]byte
	id, leader int32
}

// These values have a special meaning in requests.
const (
	latest, earliest               = -1, -2
	readUncommitted, readCommitted = 0, 1
)

func partitionName(group, topic string, id int32) string {
	return fmt.Sprintf("kafka/%s/%d/%s", topic, id, group)
}

func (l *topicLog) Client() any { return l.client }

func (l *topicLog) Close() {
	if l.kafka != nil {
		l.kafka.Close()
		l.kafka = nil
	}
}

// Partitions leaves out those that are unavailable, so that they do not hold up the others.
//
// A partition's epoch comes from its topic's id, by which a consumer recognizes a topic that was created
// again. Kafka before 2.8 has no topic ids, so a new topic looks like the old one there.
func (l *topicLog) Partitions(ctx context.Context) ([]sourcelog.Partition, error) {
	all, err := l.describe(ctx)
	if err != nil || len(all) == 0 {
		l.Close() // the cluster may have moved
		return nil, err
	}
	committed, err := l.committed(ctx, all)
	if err != nil {
		return nil, fmt.Errorf("offsets of group %q: %w", l.cfg.Group, err)
	}
	first, firstErr := l.offsets(ctx, readCommitted, earliest, all...)
	end, endErr := l.offsets(ctx, readCommitted, latest, all...)
	var available []sourcelog.Partition
	for _, p := range all {
		var hasFirst, hasEnd, hasOffset bool
		p.First, hasFirst = first[p.Name]
		if p.End, hasEnd = end[p.Name]; !hasFirst || !hasEnd {
			continue
		}
		if p.Acked, hasOffset = committed[p.Name]; !hasOffset {
			if p.Acked, err = l.start(ctx, p); err != nil {
				return nil, err
			}
		}
		p.Progressed = hasOffset && p.Acked > p.First
		p.Trimmed, p.Incomplete = p.First > 0, min(len(first), len(end)) < len(all)
		available = append(available, p)
	}
	if len(available) == 0 {
		return nil, cmp.Or(firstErr, endErr)
	}
	l.countBacklogs(ctx, available)
	return available, nil
}

// start returns where a new group begins. A start offset among the user's options cannot be
// inspected, so the end stands for it.
func (l *topicLog) start(ctx context.Context, p sourcelog.Partition) (int64, error) {
	start := l.kafka.OptValue(kgo.ConsumeStartOffset)
	if start != kgo.NewOffset().AtStart() && start != kgo.NewOffset().AfterMilli(l.cfg.Start.UnixMilli()) {
		return p.End, nil
	}
	return l.Locate(ctx, p, l.cfg.Start)
}

// options copies how the member reaches the cluster. The user's options may also have hooks that
// serve only one client, or make a client join the group.
func (l *topicLog) options() ([]kgo.Opt, error) {
	m := l.client.latest.Load()
	if m == nil {
		return l.cfg.Connect()
	}
	if m.err != nil {
		return nil, m.err
	}
	seeds, _ := m.kafka.OptValue(kgo.SeedBrokers).([]string)
	logins, _ := m.kafka.OptValue(kgo.SASL).([]sasl.Mechanism)
	return []kgo.Opt{
		kgo.SeedBrokers(seeds...), kgo.SASL(logins...), kgo.DisableClientMetrics(),
		copyOption(m.kafka, kgo.Dialer), // includes TLS
		copyOption(m.kafka, kgo.ClientID), copyOption(m.kafka, kgo.MaxVersions), copyOption(m.kafka, kgo.ConsumeStartOffset),
		copyOption(m.kafka, kgo.ConnIdleTimeout), copyOption(m.kafka, kgo.RequestTimeoutOverhead),
	}, nil
}

func copyOption[V any, O kgo.Opt](from *kgo.Client, option func(V) O) kgo.Opt {
	value, _ := from.OptValue(option).(V)
	return option(value)
}

func (l *topicLog) describe(ctx context.Context) (all []sourcelog.Partition, err error) {
	if l.kafka == nil {
		options, err := l.options()
		if err != nil {
			return nil, err
		}
		if l.kafka, err = kgo.NewClient(options...); err != nil {
			return nil, err
		}
	}
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range slices.Compact(slices.Sorted(slices.Values(l.cfg.Topics))) {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, l.kafka)
	if err != nil {
		return nil, err
	}
	l.client.notePartitions(resp)
	l.addresses = map[string]address{}
	for _, topic := range resp.Topics { // Receive reports a missing topic
		epoch := int64(binary.BigEndian.Uint64(topic.TopicID[:]) >> 1)
		for _, p := range topic.Partitions {
			name := partitionName(l.cfg.Group, *topic.Topic, p.Partition)
			l.addresses[name] = address{topic.TopicID, p.Partition, p.Leader}
			all = append(all, sourcelog.Partition{Name: name, Topic: *topic.Topic, Epoch: epoch, Counted: true})
		}
	}
	return all, nil
}

func (l *topicLog) byTopic(all []sourcelog.Partition) map[string][]int32 {
	ids := map[string][]int32{}
	for _, p := range all {
		ids[p.Topic] = append(ids[p.Topic], l.addresses[p.Name].id)
	}
	return ids
}

func (l *topicLog) committed(ctx context.Context, all []sourcelog.Partition) (map[string]int64, error) {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = l.cfg.Group
	for topic, ids := range l.byTopic(all) {
		req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{Topic: topic, Partitions: ids})
	}
	resp, err := req.RequestWith(ctx, l.kafka)
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode != kerr.GroupIDNotFound.Code {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	offsets := map[string]int64{}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode)); p.Offset >= 0 {
				offsets[partitionName(l.cfg.Group, topic.Topic, p.Partition)] = p.Offset
			}
		}
	}
	return offsets, err
}

// offsets returns what the leaders have answered, and the first error of the others.
func (l *topicLog) offsets(ctx context.Context, isolation int8, timestamp int64, all ...sourcelog.Partition) (map[string]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = isolation
	for name, ids := range l.byTopic(all) {
		topic := kmsg.ListOffsetsRequestTopic{Topic: name}
		for _, id := range ids {
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.Timestamp = id, timestamp
			topic.Partitions = append(topic.Partitions, p)
		}
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(ctx, l.kafka)
	if resp == nil {
		return nil, err
	}
	offsets := map[string]int64{}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if err = cmp.Or(err, kerr.ErrorForCode(p.ErrorCode)); p.ErrorCode == 0 {
				offsets[partitionName(l.cfg.Group, topic.Topic, p.Partition)] = p.Offset
			}
		}
	}
	return offsets, err
}

func (l *topicLog) Locate(ctx context.Context, p sourcelog.Partition, t time.Time) (int64, error) {
	if t.UnixMilli() <= 0 || p.First == p.End {
		return p.First, nil
	}
	found, err := l.offsets(ctx, readCommitted, t.UnixMilli(), p)
	if found[p.Name] < 0 {
		return p.End, err
	}
	return found[p.Name], err
}

// Read asks again until ctx ends, after an answer without records and after an error that Kafka calls
// retriable. A leader answers so under a quota, while it loads a segment from tiered storage, and when
// another has taken over.
func (l *topicLog) Read(ctx context.Context, p sourcelog.Partition, from, to int64, limit int) ([]sourcelog.Record, int64, error) {
	var earlier error
	for {
		records, next, err := l.fetch(ctx, p, from, to, limit, sourcelog.ReadBytes)
		switch {
		case err != nil && ctx.Err() != nil && earlier != nil:
			return nil, 0, fmt.Errorf("%w: %w", earlier, err)
		case kerr.IsRetriable(err):
			l.findLeaders(ctx)
		case !errors.Is(err, errNoRecords):
			return records, next, err
		}
		earlier = err
		if !xtime.Sleep(ctx, askAgainAfter) {
			return nil, 0, fmt.Errorf("%w: %w", earlier, ctx.Err())
		}
	}
}

const askAgainAfter = 100 * time.Millisecond

// findLeaders keeps each topic's id, so that a topic that was recreated is not read in the old one's place.
func (l *topicLog) findLeaders(ctx context.Context) {
	known := l.addresses
	_, _ = l.describe(ctx) // the next fetch reports what is still wrong
	for name, at := range l.addresses {
		if known[name].topicID == at.topicID && at.leader >= 0 {
			known[name] = at
		}
	}
	l.addresses = known
}

// fetch sends the request itself, because polling does not tell when a range has no more records.
func (l *topicLog) fetch(ctx context.Context, p sourcelog.Partition, from, to int64, limit int, size int32) (records []sourcelog.Record, _ int64, _ error) {
	at, want := l.addresses[p.Name], kmsg.NewFetchRequestTopicPartition()
	want.Partition, want.FetchOffset, want.PartitionMaxBytes = at.id, from, size
	req := kmsg.NewPtrFetchRequest()
	req.IsolationLevel, req.MinBytes, req.MaxWaitMillis = readCommitted, 1, 1000
	req.Topics = []kmsg.FetchRequestTopic{{Topic: p.Topic, TopicID: at.topicID, Partitions: []kmsg.FetchRequestTopicPartition{want}}}
	resp, err := req.RequestWith(ctx, l.kafka.Broker(int(at.leader)))
	if err != nil {
		return nil, 0, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, 0, cmp.Or(kerr.ErrorForCode(resp.ErrorCode), errNoRecords)
	}
	options := kgo.ProcessFetchPartitionOpts{Topic: p.Topic, Partition: at.id, Offset: from, IsolationLevel: kgo.ReadCommitted()}
	fetched, next := kgo.ProcessFetchPartition(options, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
	if fetched.Err != nil || next <= from {
		return nil, 0, cmp.Or(fetched.Err, errNoRecords)
	}
	for _, r := range fetched.Records {
		if r.Offset >= to || len(records) == limit {
			return records, min(r.Offset, to), nil
		}
		records = append(records, sourcelog.Record{Delivery: decode(r), Offset: r.Offset})
	}
	return records, min(next, to), nil
}

var errNoRecords = errors.New("the leader has sent no records")
