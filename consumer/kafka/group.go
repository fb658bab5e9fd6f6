package kafka

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/consumer"
)

// group is what a member has of its group: partitions, and what came from them. Its
// methods revoked and lost are called by franz-go, one at a time, and never between a
// poll and the note of what it brought.
type group struct {
	name     string
	handOver time.Duration
	// closing is closed when the member leaves, and hurried has a token when the context
	// of a Receive has ended: handlers are not waited for then.
	closing, hurried chan struct{}

	mu         sync.Mutex
	partitions map[string]map[int32]*partition // by topic; those that something came from
	ready      []*receipt                      // received or handed back, and not with the caller
	// begun has the positions at which partitions were taken over, until something came.
	begun map[string]map[int32]kgo.Offset
}

func newGroup(name string, handOver time.Duration) *group {
	return &group{
		name: name, handOver: handOver, closing: make(chan struct{}), hurried: make(chan struct{}, 1),
		partitions: map[string]map[int32]*partition{}, begun: map[string]map[int32]kgo.Offset{},
	}
}

// hurryAfter ends the wait for handlers when ctx ends, until the returned function is
// called: franz-go lets nobody poll, nor stop polling, while a partition is handed over.
func (g *group) hurryAfter(ctx context.Context) (stop func() bool) {
	select { // of a call before
	case <-g.hurried:
	default:
	}
	return context.AfterFunc(ctx, func() {
		select {
		case g.hurried <- struct{}{}:
		default:
		}
	})
}

// begin is told from where on the member reads.
func (g *group) begin(_ context.Context, positions map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for topic, ids := range positions {
		if g.begun[topic] == nil {
			g.begun[topic] = map[int32]kgo.Offset{}
		}
		maps.Copy(g.begun[topic], ids)
	}
	return positions, nil
}

// add notes what a poll brought, and reports whether that was anything. An error says
// that messages are lost: the topic has removed them before anybody received them.
func (g *group) add(client *kgo.Client, fetches kgo.Fetches) (received bool, lost error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	fetches.EachPartition(func(from kgo.FetchTopicPartition) {
		if len(from.Records) == 0 {
			return
		}
		received = true
		p := g.partitions[from.Topic][from.Partition]
		if p == nil {
			p = g.open(client, from.Topic, from.Partition)
		}
		if next := p.next.Offset; next >= 0 && next < from.LogStartOffset {
			lost = fmt.Errorf("topic %q, partition %d: messages %d to %d are lost: the topic removed them before this group received them (hint: a retention that is longer than your longest outage)",
				p.topic, p.id, next, from.LogStartOffset-1)
		}
		for _, r := range from.Records {
			g.ready = append(g.ready, p.receive(r, from.LogStartOffset))
		}
	})
	return received, lost
}

func (g *group) open(client *kgo.Client, topic string, id int32) *partition {
	p := &partition{group: g, client: client, topic: topic, id: id, lost: make(chan struct{}), idle: make(chan struct{}), next: kgo.EpochOffset{Offset: -1}}
	if at, ok := g.begun[topic][id]; ok {
		p.next = at.EpochOffset() // negative where the group has no position yet
		delete(g.begun[topic], id)
	}
	if g.partitions[topic] == nil {
		g.partitions[topic] = map[int32]*partition{}
	}
	g.partitions[topic][id] = p
	return p
}

// take gives messages to the caller.
func (g *group) take(limit int) []consumer.Delivery {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := min(limit, len(g.ready))
	deliveries := make([]consumer.Delivery, n)
	for i, r := range g.ready[:n] {
		r.of.running++
		deliveries[i] = r.delivery()
	}
	g.ready = slices.Delete(g.ready, 0, n)
	return deliveries
}

// revoked hands partitions over to other members.
func (g *group) revoked(ctx context.Context, client *kgo.Client, which map[string][]int32) {
	leaving := g.leave(which)
	if len(leaving) == 0 {
		return
	}
	late := time.NewTimer(g.handOver)
	defer late.Stop()
	for _, p := range leaving {
		select {
		case <-p.idle:
			continue
		case <-late.C:
		case <-g.closing:
		case <-g.hurried:
		}
		break
	}
	g.forget(leaving)
	ctx, cancel := context.WithTimeout(ctx, leave)
	defer cancel()
	_ = client.CommitMarkedOffsets(ctx) // else what was applied since the last commit comes again
}

// lost is for partitions that others have already.
func (g *group) lost(_ context.Context, _ *kgo.Client, which map[string][]int32) {
	g.forget(g.leave(which))
}

// leave ends the receipt of messages from partitions: no handler begins any more.
func (g *group) leave(which map[string][]int32) []*partition {
	g.mu.Lock()
	defer g.mu.Unlock()
	var leaving []*partition
	for topic, ids := range which {
		for _, id := range ids {
			if p := g.partitions[topic][id]; p != nil {
				leaving = append(leaving, p)
				p.leaving = true
				close(p.lost)
				p.rest()
			}
		}
	}
	g.ready = slices.DeleteFunc(g.ready, func(r *receipt) bool { return r.of.leaving })
	return leaving
}

// forget takes from partitions their say in the group's position.
func (g *group) forget(left []*partition) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range left {
		p.gone = true
		delete(g.partitions[p.topic], p.id)
	}
}
