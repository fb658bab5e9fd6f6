package consumer

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// trailEvents bounds a trail, which grows while one event fails or checkpoints do.
const trailEvents = 100_000

// trail remembers the ids of the messages that this process has finished, until a checkpoint passes
// them. It only saves reading the log, so it may lack any of them. It is safe for concurrent use.
type trail struct {
	mu         sync.Mutex
	partitions map[string]*partitionTrail
	events     int
}

type partitionTrail struct {
	finished []finished // by offset
	epoch    int64
	expected int // the messages that were read again, and are not finished
}

// finished is the only message in [from, next).
type finished struct {
	id         string
	from, next int64
}

func (t *trail) of(name string) *partitionTrail {
	if t.partitions == nil {
		t.partitions = map[string]*partitionTrail{}
	}
	if t.partitions[name] == nil {
		t.partitions[name] = &partitionTrail{}
	}
	return t.partitions[name]
}

// before counts the messages before a position.
func (p *partitionTrail) before(position int64) int {
	n, _ := slices.BinarySearchFunc(p.finished, position+1, func(f finished, next int64) int { return cmp.Compare(f.next, next) })
	return n
}

// drop removes the first n messages.
func (t *trail) drop(p *partitionTrail, n int) {
	if p.finished, t.events = p.finished[n:], t.events-n; len(p.finished) == 0 {
		p.finished = nil
	}
}

func (t *trail) add(at sourcelog.Place, id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if at.Partition != "" && t.events < trailEvents {
		p := t.of(at.Partition)
		p.finished = slices.Insert(p.finished, p.before(at.Offset+1), finished{id, at.From, at.Offset + 1})
		t.events++
	}
}

// prepare forgets the messages of a partition that was recreated, and reports whether any are left.
func (t *trail) prepare(now sourcelog.Partition) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.of(now.Name)
	if p.epoch != now.Epoch {
		t.drop(p, len(p.finished))
	}
	p.epoch = now.Epoch
	return len(p.finished) > 0
}

func (t *trail) names() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Sorted(maps.Keys(t.partitions))
}

func (t *trail) forget(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.drop(t.of(name), len(t.of(name).finished))
}

// follow drops the messages before a position, and returns the ids of all those in [at, next). If
// there are none, only the log can tell about [at, gapEnd). That range is empty while messages are expected.
func (t *trail) follow(name string, at int64) (ids []string, next, gapEnd int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.of(name)
	t.drop(p, p.before(at))
	next, gapEnd = at, math.MaxInt64
	for _, f := range p.finished {
		if gapEnd = f.from; f.from > next || len(ids) == checkpointEvents {
			break
		}
		ids, next = append(ids, f.id), f.next
	}
	if p.expected > 0 {
		gapEnd = at
	}
	return ids, next, gapEnd
}

// expect returns the receipt of a message that was read again from the log.
func (t *trail) expect(at sourcelog.Place) Receipt {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.of(at.Partition).expected++
	return logReceipt{t, at}
}

// logReceipt is unknown to the client.
type logReceipt struct {
	trail *trail
	place sourcelog.Place
}

func (r logReceipt) Place() sourcelog.Place { return r.place }

// Return leaves the message to a later recovery. The position is still before it.
func (r logReceipt) Return(ctx context.Context) error { return r.Ack(ctx) }

func (r logReceipt) Ack(context.Context) error {
	r.trail.mu.Lock()
	defer r.trail.mu.Unlock()
	r.trail.of(r.place.Partition).expected--
	return nil
}

// placeOf returns zero for a message without a place in a log.
func placeOf(r Receipt) sourcelog.Place {
	if placed, ok := r.(sourcelog.Placed); ok && placed.Place().Offset != sourcelog.Unknown {
		return placed.Place()
	}
	return sourcelog.Place{}
}
