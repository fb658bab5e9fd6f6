package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/protocol/property"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/wire"
)

// partition is one that a member receives from, from its assignment on until it goes to
// another. All of it is guarded by the group's lock.
type partition struct {
	group  *group
	client *kgo.Client
	topic  string
	id     int32

	// open are the messages that came, in their order, from the first that is not applied
	// on. gaps is the number of those behind it that are.
	open []*receipt
	gaps int
	// next is the position behind all that came.
	next kgo.EpochOffset
	// running counts the messages that are with the caller.
	running int

	leaving bool
	lost    chan struct{} // closed when leaving
	idle    chan struct{} // closed when leaving and nothing runs
	gone    bool
}

func (p *partition) receive(record *kgo.Record, logStart int64) *receipt {
	r := &receipt{of: p, at: kgo.EpochOffset{Epoch: record.LeaderEpoch, Offset: record.Offset}, record: record}
	if r.from = record.Offset; p.next.Offset >= max(logStart, 0) {
		r.from = min(p.next.Offset, record.Offset) // compacted records and transaction markers lie between
	}
	p.open = append(p.open, r)
	p.next = kgo.EpochOffset{Epoch: record.LeaderEpoch, Offset: record.Offset + 1}
	return r
}

// applied takes note of r, and returns the position before the first message that is not
// applied.
func (p *partition) applied(r *receipt) kgo.EpochOffset {
	r.record = nil
	p.gaps++
	for len(p.open) > 0 && p.open[0].record == nil {
		p.open = p.open[1:]
		p.gaps--
	}
	if len(p.open) == 0 {
		return p.next
	}
	if p.gaps > len(p.open)/2 { // one event may fail for days
		p.open = slices.DeleteFunc(p.open, func(r *receipt) bool { return r.record == nil })
		p.gaps = 0
	}
	return p.open[0].at
}

// rest notices that the last handler of a partition that leaves has ended.
func (p *partition) rest() {
	if p.leaving && p.running == 0 {
		close(p.idle)
	}
}

// receipt is a message in hand.
type receipt struct {
	of *partition
	// at is the group's position for as long as the message is the first that is not
	// applied. The leader's epoch lets the cluster notice when its log was cut since.
	at     kgo.EpochOffset
	record *kgo.Record // nil once it is applied
	from   int64       // see [sourcelog.Place]
}

var errGone = errors.New("the partition has gone to another member of the group, where the message comes again")

// Ack implements [consumer.Receipt].
func (r *receipt) Ack(context.Context) error {
	p := r.of
	p.group.mu.Lock()
	defer p.group.mu.Unlock()
	p.running--
	defer p.rest()
	if p.gone {
		return errGone
	}
	p.client.MarkCommitOffsets(map[string]map[int32]kgo.EpochOffset{p.topic: {p.id: p.applied(r)}})
	return nil
}

// Return implements [consumer.Receipt].
func (r *receipt) Return(context.Context) error {
	p := r.of
	p.group.mu.Lock()
	defer p.group.mu.Unlock()
	p.running--
	defer p.rest()
	if !p.leaving {
		p.group.ready = append(p.group.ready, r)
	}
	return nil
}

// Place implements [sourcelog.Placed].
func (r *receipt) Place() sourcelog.Place {
	return sourcelog.Place{Partition: partitionName(r.of.group.name, r.of.topic, r.of.id), From: r.from, Offset: r.at.Offset}
}

func (r *receipt) delivery() consumer.Delivery {
	d := decode(r.record)
	d.Lost, d.Receipt = r.of.lost, r
	return d
}

// decode undoes what broker/kafka does to an event: Kafka carries all bytes as they
// are, and attributes of CloudEvents under "ce_".
func decode(record *kgo.Record) consumer.Delivery {
	m := wire.Message{Headers: make(map[string]string, len(record.Headers)), Payload: record.Value}
	for _, h := range record.Headers {
		if attribute, ok := strings.CutPrefix(h.Key, "ce_"); ok {
			m.Headers["ce-"+attribute] = string(h.Value)
		} else if h.Key == "content-type" {
			m.ContentType = string(h.Value)
		} else {
			m.Headers[h.Key] = string(h.Value)
		}
	}
	var properties property.Map
	if len(m.Headers)+min(len(m.ContentType), 1) < len(record.Headers) {
		properties = repeated(record.Headers)
	}
	return consumer.Delivery{
		Message: m, Topic: record.Topic, Properties: properties,
		Key: string(record.Key), Position: fmt.Sprintf("%d/%d", record.Partition, record.Offset), Time: record.Timestamp,
	}
}

// repeated returns the headers that a record has more than once.
func repeated(headers []kgo.RecordHeader) (all property.Map) {
	values := make(map[string][]string, len(headers))
	for _, h := range headers {
		values[h.Key] = append(values[h.Key], string(h.Value))
	}
	for name, list := range values {
		all.SetRepeated(name, list)
	}
	return all
}
