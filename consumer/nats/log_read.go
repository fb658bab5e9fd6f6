package nats

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// Each stretch has one request in flight. A distant server needs more of them for the same rate.
const (
	nearStretches, mostStretches = 64, 500
	// requestTime is about what the server and the client spend on one request.
	requestTime = 40 * time.Microsecond
	// wideTimeout bounds a read with more than nearStretches.
	wideTimeout = 10 * time.Second
	// leastRoom is how many messages any stretch may have, because short ones differ widely by chance.
	leastRoom = 12
)

// stretchesFor returns how many requests fill a round trip.
func stretchesFor(roundTrip time.Duration) int {
	return min(max(int(roundTrip/requestTime), nearStretches), mostStretches)
}

type record = sourcelog.Record

// stretch is a range of the stream that one goroutine reads. It has all messages before from.
type stretch struct {
	from, to int64
	messages []*jetstream.RawStreamMsg
	err      error
}

// Read falls back to nearStretches for good if a wider read fails. A server cuts off a client that has
// asked for more bytes than it takes in time, which can happen where small messages are followed by large ones.
func (l *streamLog) Read(ctx context.Context, _ sourcelog.Partition, from, to int64, limit int) (records []record, next int64, _ error) {
	if l.width > nearStretches {
		wide, cancel := context.WithTimeout(ctx, wideTimeout)
		defer cancel()
		records, next, err := l.read(wide, from, to, limit)
		if err == nil || ctx.Err() != nil {
			return records, next, err
		}
		l.width = nearStretches
	}
	return l.read(ctx, from, to, limit)
}

// read gets consecutive stretches at the same time, because each message costs a round trip. It cuts
// them for messages like those of the last read, and ends with the first stretch that had more.
func (l *streamLog) read(ctx context.Context, from, to int64, limit int) (records []record, next int64, _ error) {
	expected := max(min(limit, sourcelog.ReadBytes/cmp.Or(l.size, sourcelog.ReadBytes)), 1)
	stretches := make([]stretch, min(expected, l.width))
	bytes := 2 * sourcelog.ReadBytes / min(len(stretches), nearStretches)
	each := expected / len(stretches)
	length := int64(each) * max(l.spacing, 1)
	var reading sync.WaitGroup
	for i := range stretches {
		s, most := &stretches[i], max(2*each, leastRoom)
		s.from, s.to = min(from+int64(i)*length, to), min(from+int64(i+1)*length, to)
		if i == len(stretches)-1 { // so that a read passes any number of other messages
			s.to, most = to, each
		}
		reading.Go(func() { s.err = l.fill(ctx, s, most, bytes) })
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
