package nats

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// mostStretches bounds the requests in flight.
const mostStretches = 64

type record = sourcelog.Record

// stretch is a range of the stream that one goroutine reads. It has all messages before from.
type stretch struct {
	from, to int64
	messages []*jetstream.RawStreamMsg
	err      error
}

// Read gets consecutive stretches at the same time, because each message costs a round trip. It cuts
// them for messages like those of the last read, and ends with the first stretch that had more.
func (l *streamLog) Read(ctx context.Context, _ sourcelog.Partition, from, to int64, limit int) (records []record, next int64, _ error) {
	expected := max(min(limit, sourcelog.ReadBytes/cmp.Or(l.size, sourcelog.ReadBytes)), 1)
	stretches := make([]stretch, min(expected, mostStretches))
	each := expected / len(stretches)
	length := int64(each) * max(l.spacing, 1)
	var reading sync.WaitGroup
	for i := range stretches {
		s, most := &stretches[i], 2*each
		s.from, s.to = min(from+int64(i)*length, to), min(from+int64(i+1)*length, to)
		if i == len(stretches)-1 { // so that a read passes any number of other messages
			s.to, most = to, each
		}
		reading.Go(func() { s.err = l.fill(ctx, s, most, sourcelog.ReadBytes/len(stretches)*2) })
	}
	reading.Wait()

	records, next, size, err := join(stretches, limit)
	if n := len(records); n > 0 {
		l.spacing, l.size = (records[n-1].Offset+1-from)/int64(n), size/n+1
	}
	return records, next, err
}

// fill merges the messages of the consumer's subjects.
func (l *streamLog) fill(ctx context.Context, s *stretch, most, bytes int) (err error) {
	heads := make([]*jetstream.RawStreamMsg, len(l.subjects))
	for s.from < s.to && len(s.messages) < most && bytes > 0 {
		for i, subject := range l.subjects {
			if heads[i] == nil || int64(heads[i].Sequence) < s.from {
				if heads[i], err = l.next(ctx, subject, s.from); err != nil {
					return err
				}
			}
		}
		m := slices.MinFunc(heads, func(a, b *jetstream.RawStreamMsg) int { return cmp.Compare(a.Sequence, b.Sequence) })
		if int64(m.Sequence) >= s.to {
			s.from = s.to
			break
		}
		s.messages, s.from, bytes = append(s.messages, m), int64(m.Sequence)+1, bytes-len(m.Data)
	}
	return nil
}

// join returns the messages up to the first that is missing or exceeds a read's limits.
func join(stretches []stretch, limit int) (records []record, next int64, size int, _ error) {
	for _, s := range stretches {
		if s.err != nil {
			return nil, 0, 0, s.err
		}
		for _, m := range s.messages {
			if len(records) == limit || size >= sourcelog.ReadBytes {
				return records, int64(m.Sequence), size, nil
			}
			records, size = append(records, record{Delivery: decode(m), Offset: int64(m.Sequence)}), size+len(m.Data)
		}
		if next = s.from; s.from < s.to {
			break
		}
	}
	return records, next, size, nil
}
