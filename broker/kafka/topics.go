package kafka

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/relay"
)

// topicAge is after what time a topic is asked for again: it may have got more
// partitions, which other producers then use.
const topicAge = time.Minute

// topic is what is known of a Kafka topic. It does not change; a later look makes
// another one.
type topic struct {
	name string
	// leaders has the node that leads each partition, -1 for none.
	leaders []int32
	seen    time.Time
	// room is the size in bytes that a batch may have. It shrinks when the
	// broker refuses one that holds several events.
	room *atomic.Int64
}

// topics are those that exist. What is missing is asked for each time.
type topics struct {
	mu    sync.Mutex
	known map[string]*topic
}

func (t *topics) get(name string) *topic {
	t.mu.Lock()
	defer t.mu.Unlock()
	if known := t.known[name]; known != nil && time.Since(known.seen) < topicAge {
		return known
	}
	return nil
}

func (t *topics) put(found *topic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if before := t.known[found.name]; before != nil {
		found.room = before.room
	}
	if t.known == nil {
		t.known = map[string]*topic{}
	}
	t.known[found.name] = found
}

// expire makes the next call ask for a topic's leaders, and keeps what is known of its limit.
func (t *topics) expire(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if known := t.known[name]; known != nil {
		t.known[name] = &topic{name: name, room: known.room}
	}
}

func (t *topics) forget(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.known, name)
}

func (t *topics) forgetAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.known)
}

// topic looks a topic up, at the broker where it is not known or fresh is true.
func (b *Broker) topic(ctx context.Context, client *kgo.Client, name string, fresh bool) (*topic, error) {
	if known := b.topics.get(name); known != nil && !fresh {
		return known, nil
	}
	found, code, err := b.look(ctx, client, name)
	if code == kerr.UnknownTopicOrPartition && b.cfg.CreateTopic {
		found, err = b.create(ctx, client, name)
	}
	if err != nil {
		b.topics.forget(name)
		return nil, err
	}
	b.topics.put(found)
	return found, nil
}

// look asks for a topic. Asking never makes it: the broker's own settings would
// decide how durable it is.
func (b *Broker) look(ctx context.Context, client *kgo.Client, name string) (*topic, *kerr.Error, error) {
	req := kmsg.NewPtrMetadataRequest()
	asked := kmsg.NewMetadataRequestTopic()
	asked.Topic = new(name)
	req.Topics = append(req.Topics, asked)
	req.AllowAutoTopicCreation = false
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, nil, b.connectError(ctx, err)
	}
	if len(resp.Topics) != 1 {
		return nil, nil, fmt.Errorf("an answer about %d topics where one was asked for", len(resp.Topics))
	}
	if err := kerr.TypedErrorForCode(resp.Topics[0].ErrorCode); err != nil {
		return nil, err, topicError(err)
	}
	found := &topic{name: name, seen: time.Now(), leaders: make([]int32, len(resp.Topics[0].Partitions)), room: new(atomic.Int64)}
	found.room.Store(int64(b.cfg.BatchBytes))
	for _, p := range resp.Topics[0].Partitions {
		if int(p.Partition) >= len(found.leaders) {
			return nil, nil, errors.New("an answer without some partitions")
		}
		found.leaders[p.Partition] = p.Leader
	}
	if len(found.leaders) == 0 {
		return nil, nil, relay.Unavailable(errors.New("it has no partitions"))
	}
	return found, nil, nil
}

// create makes a topic and waits until its partitions have leaders.
func (b *Broker) create(ctx context.Context, client *kgo.Client, name string) (*topic, error) {
	if err := b.requestTopic(ctx, client, name, false); err != nil {
		return nil, err
	}
	again := time.NewTicker(20 * time.Millisecond)
	defer again.Stop()
	for {
		found, code, err := b.look(ctx, client, name)
		if err == nil && found.ready(ctx, client) || err != nil && (code == nil || !kerr.IsRetriable(code)) {
			return found, err
		}
		select {
		case <-again.C:
		case <-ctx.Done():
			return nil, relay.Unavailable(fmt.Errorf("make it: no leader yet: %w", context.Cause(ctx)))
		}
	}
}

// ready reports whether the leaders know that they lead. They learn it some time
// after everybody else.
func (t *topic) ready(ctx context.Context, client *kgo.Client) bool {
	req := kmsg.NewPtrListOffsetsRequest()
	asked := kmsg.NewListOffsetsRequestTopic()
	asked.Topic = t.name
	for i := range t.leaders {
		one := kmsg.NewListOffsetsRequestTopicPartition()
		one.Partition, one.Timestamp = int32(i), -1
		asked.Partitions = append(asked.Partitions, one)
	}
	req.Topics = append(req.Topics, asked)
	resp, err := req.RequestWith(ctx, client)
	if err != nil || len(resp.Topics) != 1 {
		return false
	}
	for _, p := range resp.Topics[0].Partitions {
		if p.ErrorCode != 0 {
			return false
		}
	}
	return true
}
