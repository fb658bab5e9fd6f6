package consumer

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// # Lost events come first
//
// A database can lose commits between any two transactions, and a pool reconnects without telling
// anybody. So an event must prove that its key's earlier events are there, in two ways:
//
//   - Its transaction looks for a [witness]: the previous event of its key if that follows the last
//     checkpoint, and otherwise the position of that checkpoint.
//   - A gap before its offset holds messages that another process has acknowledged. The partition
//     waits until the [checkpointer] has found them in the inbox.
//
// If either fails, or a checkpoint does, the partition is recovered from its stored position:
//
//	open ──► lost ──► reading ──► open, but a key waits for its own recovered events
//	          ▲          │                   │
//	          └──────────┴───────────────────┘ another loss drops what was recovered so far
//
// Recovered events have a hand of their own, because deliveries that wait for them may fill the
// other. No state needs to be stored: the position stays before the lost events until they are
// applied, so the next process finds them in the gap before its first delivery.

var errEventsLost = errors.New("the inbox lacks an acknowledged event")

// gate decides when the messages of a log may be handled. It is safe for concurrent use.
type gate struct {
	recovered *hand
	// raised has a token when a partition has begun to wait for the checkpointer.
	raised chan struct{}

	mu         sync.Mutex
	partitions map[string]*partitionGate
	keys       int           // in all maps latest
	changed    chan struct{} // closed when a message that waits may be free
}

type partitionGate struct {
	hold
	// position is the highest that the database has shown since the last recovery, or sourcelog.Unknown.
	position int64
	met      bool  // a message has arrived
	next     int64 // the end of what has arrived
	latest   map[string]previous
}

// previous has a key's last events in the inbox. found is one that was there already. It cannot
// replace the other witness, because it may be a producer's repeat of an old event.
type previous struct {
	applied, found string
	next           int64 // the offset after both
}

// hold is what a partition waits for.
type hold struct {
	arrived sourcelog.Place // the delivery after the first gap
	gaps    []gap
	lost    bool
	reading bool
	readTo  int64 // the end of what the latest recovery has read
	// overtaken is closed at the next loss.
	overtaken chan struct{}
}

// gap is a range of offsets [from, to) that this process has not received.
type gap struct{ from, to int64 }

func (h *hold) isOpen() bool { return len(h.gaps) == 0 && !h.lost && !h.reading }

func newGate(recovered *hand) *gate {
	return &gate{recovered: recovered, raised: make(chan struct{}, 1), partitions: map[string]*partitionGate{}, changed: make(chan struct{})}
}

// of needs the lock.
func (g *gate) of(name string) *partitionGate {
	if g.partitions[name] == nil {
		g.partitions[name] = &partitionGate{hold: hold{overtaken: make(chan struct{})}, position: sourcelog.Unknown, latest: map[string]previous{}}
	}
	return g.partitions[name]
}

func (g *gate) with(name string, do func(*partitionGate)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	do(g.of(name))
}

// wake needs the lock.
func (g *gate) wake() {
	close(g.changed)
	g.changed = make(chan struct{})
}

func (g *gate) raise() {
	select {
	case g.raised <- struct{}{}:
	default:
	}
}

// arrive holds a delivery's partition if a gap precedes it. A first delivery always waits, because
// it shows that the group exists, and so can have a position.
func (g *gate) arrive(at sourcelog.Place) {
	if at.Partition == "" {
		return
	}
	g.with(at.Partition, func(p *partitionGate) {
		before := gap{max(p.next, p.position), at.From}
		if at.Shared {
			before = gap{}
		}
		mayHavePosition := p.position != sourcelog.Unknown || len(p.gaps) > 0
		if !p.met || mayHavePosition && before.from < before.to {
			if !p.met {
				before.from = 0 // the known position may be lost, or belong to a former topic
			}
			if len(p.gaps) == 0 {
				p.arrived = at
			}
			p.gaps = append(p.gaps, before)
			g.raise()
		}
		p.met, p.next = true, max(p.next, at.Offset+1)
	})
}

// enter waits until a message may be tried, and gives it its witness. It reports false if the
// message is to be handed back.
func (g *gate) enter(stop context.Context, j *job) bool {
	name := placeOf(j.Receipt).Partition
	if name == "" {
		return true
	}
	for keys := j.keys(); ; {
		var free bool
		var changed chan struct{}
		g.with(name, func(p *partitionGate) {
			if j.hand == g.recovered {
				free = j.Lost == p.overtaken && !p.lost
			} else {
				free = p.isOpen() && !g.recovered.hasAny(keys)
			}
			j.witness, changed = p.witness(name, keys), g.changed
		})
		if free {
			return true
		}
		select {
		case <-changed:
		case <-j.Lost:
			return false
		case <-stop.Done():
			return false
		}
	}
}

func (p *partitionGate) witness(name string, keys []string) witness {
	w := witness{partition: name, overtaken: p.overtaken}
	for _, key := range keys {
		last := p.latest[key]
		if last.applied == "" {
			w.position = p.position
		}
		w.events = append(w.events, last.applied, last.found)
	}
	w.events = slices.Compact(slices.DeleteFunc(w.events, func(id string) bool { return id == "" }))
	return w
}

// record makes an event that is in the inbox a witness of its keys. Beyond trailEvents keys, a
// further key has only the position for its witness.
func (g *gate) record(j *job, applied bool) {
	at := placeOf(j.Receipt)
	g.with(at.Partition, func(p *partitionGate) {
		for _, key := range j.keys() {
			last, known := p.latest[key]
			switch newest := at.Offset >= last.next; {
			case !known && (g.keys >= trailEvents || p.position == sourcelog.Unknown || at.Offset < p.position):
				continue
			case applied && newest:
				last = previous{applied: j.event.ID}
			case applied:
				last.applied = j.event.ID
			case newest:
				last.found = j.event.ID
			}
			if last.next = max(last.next, at.Offset+1); !known {
				g.keys++
			}
			p.latest[key] = last
		}
	})
}

// left is told that a recovered message has left its hand.
func (g *gate) left(j *job) {
	g.with(placeOf(j.Receipt).Partition, func(p *partitionGate) {
		if p.isOpen() {
			g.wake()
		}
	})
}

// confirm records a stored position, which becomes the witness of the events before it.
func (g *gate) confirm(name string, position int64) {
	g.with(name, func(p *partitionGate) {
		if position > p.position {
			g.keys -= len(p.latest)
			maps.DeleteFunc(p.latest, func(_ string, last previous) bool { return last.next <= position })
			p.position, g.keys = position, g.keys+len(p.latest)
		}
	})
}

// restart drops what is known of a partition whose log was replaced or has lost its tail.
func (g *gate) restart(name string, position, end int64) {
	g.with(name, func(p *partitionGate) {
		g.forget(p, position)
		p.next, p.readTo = min(p.next, end), min(p.readTo, position)
	})
}

// forget needs the lock.
func (g *gate) forget(p *partitionGate, position int64) {
	g.keys -= len(p.latest)
	p.position, p.latest = position, map[string]previous{}
}

// lose asks for a recovery, unless one has been asked for since overtaken was current.
func (g *gate) lose(name string, overtaken chan struct{}) {
	g.with(name, func(p *partitionGate) {
		if p.overtaken == overtaken && !p.lost {
			close(p.overtaken)
			p.lost, p.reading = true, false
			g.raise()
		}
	})
}

// beginReading lets recovered events pass, which follow the stored position.
func (g *gate) beginReading(name string, position int64) {
	g.with(name, func(p *partitionGate) {
		g.forget(p, position)
		p.lost, p.reading, p.readTo, p.overtaken = false, true, position, make(chan struct{})
	})
}

// read records the progress of a recovery.
func (g *gate) read(name string, to int64, done bool) {
	g.with(name, func(p *partitionGate) {
		if p.readTo = to; done {
			p.reading = false
			g.wake()
			g.raise() // for gaps that have waited
		}
	})
}

// pass removes the first n gaps.
func (g *gate) pass(name string, n int) {
	g.with(name, func(p *partitionGate) {
		p.gaps = p.gaps[n:]
		g.wake()
	})
}

func (g *gate) holdOf(name string) (h hold) {
	g.with(name, func(p *partitionGate) { h = p.hold })
	return h
}

// held lists the partitions that wait for the checkpointer.
func (g *gate) held() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(g.partitions)), func(name string) bool { return g.partitions[name].isOpen() })
}
