package crosscheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/relay"
)

// connectorHeader names the connector in the records of recent versions of Debezium.
const connectorHeader = "__debezium.context.connectorLogicalName"

// Window is the part of Kafka in which each of the connector's records must have a captured event.
//
// A connector sends in the order of commits, so that is everything after the first record of a
// captured event. In a partition with such a record, its offset tells. In the others, its time does,
// unless the records take their time from a column.
type Window struct {
	first map[string]map[int32]int64
	since time.Time
	// byColumn says that some record's time is not the time of sending.
	byColumn  bool
	connector string
}

// IdleWindow is the window if no captured event is waiting: the last few minutes, but not the first
// minute of capture, in which the connector may still have sent earlier rows.
func IdleWindow(begun, now time.Time) Window {
	if since := begun.Add(time.Minute); since.After(now.Add(-clockSkew)) {
		return Window{since: since}
	}
	return Window{since: now.Add(-clockSkew)}
}

// add notes the record of a captured event. The records of a partition arrive in their order.
func (w *Window) add(r *kgo.Record, timeOfSending bool) {
	if w.first == nil {
		w.first = map[string]map[int32]int64{}
	}
	if w.first[r.Topic] == nil {
		w.first[r.Topic] = map[int32]int64{}
	}
	if _, ok := w.first[r.Topic][r.Partition]; !ok {
		w.first[r.Topic][r.Partition] = r.Offset
	}
	if w.since.IsZero() || r.Timestamp.Before(w.since) {
		w.since = r.Timestamp
	}
	w.byColumn, w.connector = w.byColumn || !timeOfSending, cmp.Or(w.connector, connectorOf(r))
}

func connectorOf(r *kgo.Record) string {
	if i := slices.IndexFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == connectorHeader }); i >= 0 {
		return string(r.Headers[i].Value)
	}
	return ""
}

// Record is a record in Kafka that has the header "id".
type Record struct {
	Topic, ID string
	Partition int32
	Offset    int64
	// own says that the connector has written it, as far as one can tell.
	own bool
}

// Extra is the records of a window that no event has explained so far.
type Extra struct {
	encoder kafka.Encoder
	records map[[2]string]Record // by topic and id
}

// Empty reports whether all records are explained.
func (x *Extra) Empty() bool { return len(x.records) == 0 }

// Explain removes the record of an event, and reports whether any is left.
func (x *Extra) Explain(e *relay.Event) (more bool) {
	if r, err := x.encoder.Encode(e); err == nil { // an event without a record explains none
		delete(x.records, [2]string{r.Topic, idOf(r.Headers)})
	}
	return !x.Empty()
}

// Records returns the unexplained records. A record is the connector's own if it names the connector
// or, if the connector's records carry no name, if its topic has captured events. The others may be
// another service's.
func (x *Extra) Records() (own, foreign []Record) {
	for _, r := range slices.SortedFunc(maps.Values(x.records), func(a, b Record) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	}) {
		if r.own {
			own = append(own, r)
		} else {
			foreign = append(foreign, r)
		}
	}
	return own, foreign
}

func (x *Extra) see(r *kgo.Record, w Window) {
	i := slices.IndexFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == "id" })
	if _, byOffset := w.first[r.Topic][r.Partition]; i < 0 || !byOffset && !r.Timestamp.After(w.since) || w.connector != "" && connectorOf(r) != w.connector {
		return
	}
	id := idOf([]kafka.Header{{Name: "id", Value: r.Headers[i].Value}})
	x.records[[2]string{r.Topic, id}] = Record{r.Topic, id, r.Partition, r.Offset, w.connector != "" || w.first[r.Topic] != nil}
}

// FindExtra reads a window to its present end, in the topics of the captured events and in those
// whose names the encoder could make. cfg must have an Encoder.
func FindExtra(ctx context.Context, cfg kafka.Config, w Window, wait time.Duration) (*Extra, error) {
	options, err := cfg.ClientOptions()
	if err != nil {
		return nil, err
	}
	// The last offset of a partition may be that of a transaction's marker.
	client, err := kgo.NewClient(append(options, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(200*time.Millisecond))...)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	x := &Extra{encoder: cfg.Encoder, records: map[[2]string]Record{}}
	if err := x.read(ctx, client, w); errors.Is(err, context.DeadlineExceeded) {
		return nil, relay.Hint(fmt.Errorf("the connector's topics were not read to their end within %v", wait), "raise --wait")
	} else if err != nil {
		return nil, fmt.Errorf("read from kafka: %w", err)
	}
	return x, nil
}

type partition struct {
	topic  string
	number int32
}

func (x *Extra) read(ctx context.Context, client *kgo.Client, w Window) error {
	partitions, err := x.partitions(ctx, client, w)
	if err != nil || len(partitions) == 0 {
		return err
	}
	const latest = -1
	ends, err := listOffsets(ctx, client, partitions, latest)
	if err != nil {
		return err
	}
	starts := map[partition]int64{}
	if !w.byColumn {
		if starts, err = listOffsets(ctx, client, partitions, w.since.UnixMilli()); err != nil {
			return err
		}
	}
	for p, end := range ends {
		start, ok := w.first[p.topic][p.number]
		if !ok {
			start, ok = starts[p]
		}
		if ok && start < end {
			client.AddConsumePartitions(map[string]map[int32]kgo.Offset{p.topic: {p.number: kgo.NewOffset().At(start)}})
		} else {
			delete(ends, p)
		}
	}
	for len(ends) > 0 {
		fetches := client.PollFetches(ctx)
		for _, failed := range fetches.Errors() {
			if w.first[failed.Topic] != nil || !errors.Is(failed.Err, kerr.TopicAuthorizationFailed) {
				return failed.Err
			}
			delete(ends, partition{failed.Topic, failed.Partition}) // it belongs to somebody else
		}
		for r := range fetches.RecordsAll() {
			if p := (partition{r.Topic, r.Partition}); r.Offset+1 >= ends[p] {
				delete(ends, p)
			}
			x.see(r, w)
		}
	}
	return nil
}

// partitions lists those of the topics to read. If a topic is just the routing column's value, any
// topic could be meant, so only those with captured events are read.
func (x *Extra) partitions(ctx context.Context, client *kgo.Client, w Window) (all []partition, _ error) {
	response, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	const value = "\x00"
	before, after, varies := strings.Cut(x.encoder.Topic(value), value)
	for _, t := range response.Topics {
		if t.Topic == nil {
			continue
		}
		name := *t.Topic
		possible := name == before && !varies || varies && before+after != "" && strings.HasPrefix(name, before) && strings.HasSuffix(name, after)
		if w.first[name] != nil || possible && !w.byColumn {
			for _, p := range t.Partitions {
				all = append(all, partition{name, p.Partition})
			}
		}
	}
	return all, nil
}

// listOffsets leaves out a partition that has no record at or after the time.
func listOffsets(ctx context.Context, client *kgo.Client, partitions []partition, timestamp int64) (map[partition]int64, error) {
	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel = 1 // committed records
	for _, p := range partitions {
		if n := len(request.Topics); n == 0 || request.Topics[n-1].Topic != p.topic {
			request.Topics = append(request.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.topic})
		}
		asked, topic := kmsg.NewListOffsetsRequestTopicPartition(), &request.Topics[len(request.Topics)-1]
		asked.Partition, asked.Timestamp = p.number, timestamp
		topic.Partitions = append(topic.Partitions, asked)
	}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	offsets := map[partition]int64{}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
				return nil, fmt.Errorf("topic %q, partition %d: %w", t.Topic, p.Partition, err)
			} else if err == nil && p.Offset >= 0 {
				offsets[partition{t.Topic, p.Partition}] = p.Offset
			}
		}
	}
	return offsets, nil
}
